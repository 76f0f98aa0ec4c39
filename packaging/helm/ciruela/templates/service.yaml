apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
spec:
  clusterIP: None
  # Lets the servers find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    app: {{ .Release.Name | quote }}
  ports:
    - { name: tcp, port: 24783, protocol: TCP }
    - { name: udp, port: 24783, protocol: UDP }
