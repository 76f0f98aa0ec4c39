{{- $fullname := include "ciruela.fullname" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $fullname }}
  namespace: {{ .Release.Namespace | quote }}
spec:
  clusterIP: None
  # Lets the servers find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    app: {{ $fullname | quote }}
  ports:
    - { name: tcp, port: 24783, protocol: TCP }
    - { name: udp, port: 24783, protocol: UDP }
