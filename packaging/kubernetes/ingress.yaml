# The page of the cluster for the servers of ciruela.yaml: kubectl apply --filename ingress.yaml
# Add the host below to server.yaml of the ConfigMap, and restart the servers:
#
#   page-names: [ciruela.example.org]
#
# Pages of an open or mixed cluster have no password: use the authentication of your controller.
# A browser has to stay with one server. The annotations say so to Traefik and ingress-nginx.
apiVersion: v1
kind: Service
metadata:
  name: ciruela-page
  namespace: ciruela
  annotations:
    traefik.ingress.kubernetes.io/service.sticky.cookie: "true"
    # Closed servers answer only over TLS 1.3. For Traefik, uncomment these two lines and the ServersTransport at the end.
    # If Traefik runs with safeNaming, write ciruela_closed@kubernetescrd.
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
# Traefik cannot verify the certificate that a closed server derives from the cluster key. If server.yaml names a certificate
# of your own, set serverName and rootCAs instead of insecureSkipVerify.
# ---
# apiVersion: traefik.io/v1alpha1
# kind: ServersTransport
# metadata: { name: closed, namespace: ciruela }
# spec: { insecureSkipVerify: true }
