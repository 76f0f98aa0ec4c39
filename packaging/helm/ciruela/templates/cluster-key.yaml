{{- /*
Generates the cluster key once. The Secret is a hook, which Helm does not manage, so that an upgrade keeps the key, a
rollback cannot undo its rotation, and the data that stays on the nodes after an uninstallation keeps its fingerprint.

Without a connection to the API server, lookup finds nothing, and every rendering would replace the key.
*/ -}}
{{- if not (or .Values.existingSecret (lookup "v1" "Secret" .Release.Namespace .Release.Name)) }}
{{- if not (or (lookup "v1" "Namespace" "" .Release.Namespace) (lookup "v1" "Namespace" "" "kube-system")) }}
{{- fail "without access to Kubernetes, the chart cannot keep a generated cluster key: create a Secret from the file of `ciruela-server keygen cluster.key`, and set existingSecret to its name" }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
data:
  cluster.key: {{ printf "ciruela-cluster-key-1 %s\n" (randBytes 32) | b64enc }}
{{- end }}
