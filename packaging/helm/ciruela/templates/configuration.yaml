{{- /* One ConfigMap for each directory of /etc/ciruela, because the name of an entry cannot contain a slash. */ -}}
{{- $fullname := include "ciruela.fullname" . -}}
{{- include "ciruela.checkValues" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $fullname }}
  namespace: {{ .Release.Namespace | quote }}
data:
  peers.txt: |
    {{ $fullname }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
  master.key: {{ .Values.deployKeys.master | default "" | quote }}
  page-tokens.txt: {{ .Values.pageTokens | default "" | quote }}
  server.yaml: |
    {{- /* Helm reads an unquoted off as false. */}}
    {{- regexReplaceAll `(?m)^( *voter-count:) false$` (toYaml .Values.server) `$1 "off"` | nindent 4 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $fullname }}-configs
  namespace: {{ .Release.Namespace | quote }}
data:
  {{- range $name, $settings := .Values.directories }}
  {{- $defaults := dict "directory" (print "/srv/ciruela/" $name) "append-only" false "num-levels" 1 }}
  {{ $name }}.yaml: |
    {{- mergeOverwrite $defaults $settings | toYaml | nindent 4 }}
  {{- end }}
{{- range $directory, $files := dict "keys" .Values.deployKeys.named "retired-keys" .Values.deployKeys.retired }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $fullname }}-{{ $directory }}
  namespace: {{ $.Release.Namespace | quote }}
{{- with $files }}
data:
  {{- range $name, $text := . }}
  {{ $name }}.key: {{ quote $text }}
  {{- end }}
{{- end }}
{{- end }}
