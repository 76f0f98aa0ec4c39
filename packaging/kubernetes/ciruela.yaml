# Runs a server on every untainted node. Install with: kubectl apply --filename ciruela.yaml
# reader.yaml shows how an application reads the files. The Helm chart runs the same pods.
apiVersion: v1
kind: Namespace
metadata:
  name: ciruela
  labels:
    # The baseline and restricted levels reject pods with hostPath volumes.
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: ciruela
  namespace: ciruela
data:
  # The name of the headless service below, which resolves to the addresses of all servers.
  peers.txt: |
    ciruela.ciruela.svc.cluster.local
  # Public deploy keys that may deploy to every path, one per line. Generate a key with ssh-keygen -t ed25519.
  master.key: |
    # ssh-ed25519 AAAA... deploy
  # The lines of the file that `ciruela-server token --add NAME -c .` writes.
  page-tokens.txt: ""
  server.yaml: |
    mode: closed
    keep-versions: 5
    # Three servers vote on conditional changes, and another server takes the seat of one that disappears.
    voter-count: 3
---
# One entry for each base directory, stored under /srv/ciruela. After a change here or to server.yaml, run:
# kubectl --namespace ciruela rollout restart daemonset ciruela
apiVersion: v1
kind: ConfigMap
metadata:
  name: ciruela-configs
  namespace: ciruela
data:
  site.yaml: |
    directory: /srv/ciruela/site
    append-only: false
    num-levels: 1
    upload-keys: []
---
# An entry such as ci.key has the public keys for the base directories that list ci in upload-keys.
apiVersion: v1
kind: ConfigMap
metadata:
  name: ciruela-keys
  namespace: ciruela
data: {}
---
# Former deploy keys whose versions remain valid, in entries such as master.key.
apiVersion: v1
kind: ConfigMap
metadata:
  name: ciruela-retired-keys
  namespace: ciruela
data: {}
---
# The pods wait for the cluster key. Run `ciruela-server keygen cluster.key`, and create the secret:
# kubectl --namespace ciruela create secret generic ciruela --from-file cluster.key
apiVersion: v1
kind: Service
metadata:
  name: ciruela
  namespace: ciruela
spec:
  clusterIP: None
  # Lets the servers find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    app: ciruela
  ports:
    - { name: tcp, port: 24783, protocol: TCP }
    - { name: udp, port: 24783, protocol: UDP }
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: ciruela
  namespace: ciruela
spec:
  selector:
    matchLabels:
      app: ciruela
  # Replacing a voter takes about 15 seconds after the new pod has caught up. Pause as long when you replace nodes.
  minReadySeconds: 30
  updateStrategy:
    rollingUpdate:
      maxUnavailable: 1
  template:
    metadata:
      labels:
        app: ciruela
    spec:
      # To deploy from outside Kubernetes, give the servers the addresses of their nodes:
      # hostNetwork: true
      # dnsPolicy: ClusterFirstWithHostNet
      # To run a server on control-plane nodes too:
      # tolerations: [{ key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule }]
      automountServiceAccountToken: false
      securityContext:
        # Where SELinux is enforced, as on Fedora and RHEL, the servers and their readers need this for hostPath volumes:
        # seLinuxOptions: { type: spc_t }
        # Lets the server read the secret, which other users cannot read.
        fsGroup: 24783
        seccompProfile:
          type: RuntimeDefault
      initContainers:
        - name: directories
          image: &image registry.example.org/ciruela:1.0.0-alpha.8
          command:
            - /usr/lib/ciruela/node
            - -e
            - |
              const { chownSync, mkdirSync, readdirSync, readFileSync } = require("node:fs");
              const bases = readdirSync("/configs")
                .filter((name) => name.endsWith(".yaml"))
                .map((name) => readFileSync(`/configs/${name}`, "utf8"))
                .flatMap((text) => /^ *directory: *["']?(\/srv\/ciruela\/[^\s"']+)/m.exec(text)?.[1] ?? []);
              // The server creates a versions directory beside its base directory, so it also owns the parents.
              const parents = bases.flatMap((base) => base.split("/").map((_, at, names) => names.slice(0, at).join("/")).slice(4));
              for (const directory of ["/srv/ciruela", "/var/lib/ciruela", ...parents, ...bases]) {
                mkdirSync(directory, { recursive: true });
                chownSync(directory, 24783, 24783);
              }
          resources: &resources
            requests: { cpu: 100m, memory: 256Mi }
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add: [CHOWN, DAC_OVERRIDE]
          volumeMounts:
            - { name: images, mountPath: /srv/ciruela }
            - { name: database, mountPath: /var/lib/ciruela }
            - { name: configs, mountPath: /configs }
      containers:
        - name: server
          image: *image
          args: [--override-hostname, $(NODE)]
          env:
            - name: NODE
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
          ports:
            - { name: tcp, containerPort: 24783, protocol: TCP }
            - { name: udp, containerPort: 24783, protocol: UDP }
          resources: *resources
          # The probes run in the container, because a closed server accepts them only on its loopback address.
          # The server does not respond until it has scanned its disks. This probe allows up to an hour.
          startupProbe:
            exec:
              command: ["/usr/lib/ciruela/node", "-e", "fetch('http://127.0.0.1:24783/livez').then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))"]
            periodSeconds: 5
            timeoutSeconds: 10
            failureThreshold: 720
          livenessProbe:
            exec:
              command: ["/usr/lib/ciruela/node", "-e", "fetch('http://127.0.0.1:24783/livez').then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))"]
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          # A pod is ready once it has the current data, so a rolling update waits for each server to catch up.
          readinessProbe:
            exec:
              command: ["/usr/lib/ciruela/node", "-e", "fetch('http://127.0.0.1:24783/caught-up').then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))"]
            timeoutSeconds: 10
          securityContext:
            runAsUser: 24783
            runAsGroup: 24783
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - { name: images, mountPath: /srv/ciruela }
            - { name: database, mountPath: /var/lib/ciruela }
            - { name: configuration, mountPath: /etc/ciruela }
            - { name: configs, mountPath: /etc/ciruela/configs }
            - { name: keys, mountPath: /etc/ciruela/keys }
            - { name: retired-keys, mountPath: /etc/ciruela/retired-keys }
            - { name: machine-id, mountPath: /etc/machine-id, readOnly: true }
      volumes:
        - name: images
          hostPath: { path: /srv/ciruela, type: DirectoryOrCreate }
        - name: database
          hostPath: { path: /var/lib/ciruela, type: DirectoryOrCreate }
        - name: machine-id
          hostPath: { path: /etc/machine-id, type: File }
        - name: configuration
          projected:
            defaultMode: 0440
            sources:
              - configMap: { name: ciruela }
              - secret: { name: ciruela }
        - name: configs
          configMap: { name: ciruela-configs }
        - name: keys
          configMap: { name: ciruela-keys }
        - name: retired-keys
          configMap: { name: ciruela-retired-keys }
