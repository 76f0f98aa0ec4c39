{{/*
The name of the objects, and the label that selects the pods. A selector is immutable, so the result must never change
for an installed release. A subchart adds its own name or alias, because its parent may use the name of the release.
*/}}
{{- define "ciruela.fullname" -}}
  {{- if .Values.fullnameOverride -}}
    {{- .Values.fullnameOverride -}}
  {{- else if contains "/charts/" .Template.BasePath -}}
    {{- print .Release.Name "-" .Chart.Name | lower | replace "_" "-" | trunc 63 | trimSuffix "-" -}}
  {{- else -}}
    {{- .Release.Name -}}
  {{- end -}}
{{- end -}}

{{/*
The name of the Secret that the installed servers use, or nothing. If this upgrade renames their DaemonSet, it is the
one of this release that has the same database.
*/}}
{{- define "ciruela.currentSecret" -}}
  {{- $set := lookup "apps/v1" "DaemonSet" .Release.Namespace (include "ciruela.fullname" .) -}}
  {{- if and .Release.IsUpgrade (not $set) -}}
    {{- range $other := (lookup "apps/v1" "DaemonSet" .Release.Namespace "").items -}}
      {{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $other) $.Release.Name -}}
        {{- range $other.spec.template.spec.volumes -}}
          {{- if eq (dig "hostPath" "path" "" .) (include "ciruela.hostPaths" $ | fromJson).database -}}
            {{- $set = $other -}}
          {{- end -}}
        {{- end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- range dig "spec" "template" "spec" "volumes" list $set -}}
    {{- if eq .name "configuration" -}}
      {{- range dig "projected" "sources" list . -}}
        {{- dig "secret" "name" "" . -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{/* The directories on each node, as JSON. The defaults are here, because --reuse-values ignores new ones in values.yaml. */}}
{{- define "ciruela.hostPaths" -}}
  {{- merge (dict) (.Values.hostPaths | default dict) (dict "data" "/srv/ciruela" "database" "/var/lib/ciruela") | toJson -}}
{{- end -}}
