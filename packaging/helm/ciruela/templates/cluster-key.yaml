{{- /*
Generates the cluster key once. The Secret is a hook, which Helm does not manage, so that an upgrade keeps the key, a
rollback cannot undo its rotation, and the data that stays on the nodes after an uninstallation keeps its fingerprint.
An upgrade generates a key only if it adds the servers, as when a parent chart enables this one.

Without a connection to the API server, lookup finds nothing, and every rendering would replace the key.
*/ -}}
{{- if not .Values.existingSecret }}
{{- $fullname := include "ciruela.fullname" . }}
{{- $secret := lookup "v1" "Secret" .Release.Namespace $fullname }}
{{- $current := include "ciruela.currentSecret" . }}
{{- if and $current (ne $current $fullname) }}
  {{- fail (printf "the servers have the cluster key of the Secret %s, and this upgrade would replace it: set existingSecret to %s" $current $current) }}
{{- else if $secret }}
  {{- if not (hasKey ($secret.data | default dict) "cluster.key") }}
    {{- fail (printf "the Secret %s exists, but has no entry cluster.key: add that entry, or choose another Secret with existingSecret" $fullname) }}
  {{- end }}
{{- else if $current }}
  {{- fail (printf "the Secret %s with the servers' cluster key is missing: restore it from a backup, or from /etc/ciruela/cluster.key in a running pod" $current) }}
{{- else if not (or (lookup "v1" "Namespace" "" .Release.Namespace) (lookup "v1" "Namespace" "" "kube-system")) }}
  {{- /* The dry run of an upgrade needs no key, because the release has one. */}}
  {{- if .Release.IsInstall }}
    {{- fail "without access to Kubernetes, the chart cannot keep a generated cluster key: use --dry-run=server, or create a Secret from the file of `ciruela-server keygen cluster.key`, and set existingSecret to its name" }}
  {{- end }}
{{- else }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $fullname }}
  namespace: {{ .Release.Namespace | quote }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
data:
  cluster.key: {{ printf "ciruela-cluster-key-1 %s\n" (randBytes 32) | b64enc }}
{{- end }}
{{- end }}
