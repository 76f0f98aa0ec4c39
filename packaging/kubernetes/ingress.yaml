# Exposes the dashboard of the servers in ciruela.yaml. Install with: kubectl apply --filename ingress.yaml
# Add the host below to server.yaml in the ConfigMap and restart the servers, or add it to server in the chart's values:
#
#   page-names: [ciruela.example.org]
#
# The dashboard of an open or mixed cluster has no password. Use your ingress controller's authentication.
# The dashboard needs sticky sessions. The annotations enable them for Traefik and ingress-nginx.
apiVersion: v1
kind: Service
metadata:
  name: ciruela-page
  namespace: ciruela
  annotations:
    traefik.ingress.kubernetes.io/service.sticky.cookie: "true"
    # Closed servers accept only TLS 1.3. For Traefik, uncomment these two lines and the ServersTransport at the end.
    # If Traefik runs with safeNaming, use ciruela_closed@kubernetescrd.
    # traefik.ingress.kubernetes.io/service.serversscheme: https
    # traefik.ingress.kubernetes.io/service.serverstransport: ciruela-closed@kubernetescrd
spec:
  selector:
    app: ciruela
  sessionAffinity: ClientIP
  ports:
    - { name: page, port: 24783, targetPort: tcp }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: ciruela-page
  namespace: ciruela
  annotations:
    nginx.ingress.kubernetes.io/affinity: cookie
    # For closed servers behind ingress-nginx, which is retired:
    # nginx.ingress.kubernetes.io/backend-protocol: HTTPS
spec:
  tls:
    - { hosts: [ciruela.example.org], secretName: ciruela-page }
  rules:
    - host: ciruela.example.org
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: { name: ciruela-page, port: { name: page } }
# Traefik cannot verify the certificate that a closed server derives from the cluster key. If you set tls-certificate
# in server.yaml, set serverName and rootCAs instead of insecureSkipVerify.
# ---
# apiVersion: traefik.io/v1alpha1
# kind: ServersTransport
# metadata: { name: closed, namespace: ciruela }
# spec: { insecureSkipVerify: true }
