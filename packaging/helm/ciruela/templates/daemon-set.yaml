{{- /* A test compares this pod with the one in packaging/kubernetes/ciruela.yaml, so change both. */ -}}
{{- $fullname := include "ciruela.fullname" . -}}
{{- $image := print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) -}}
{{- $paths := include "ciruela.hostPaths" . | fromJson -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $fullname }}
  namespace: {{ .Release.Namespace | quote }}
spec:
  selector:
    matchLabels:
      app: {{ $fullname | quote }}
  # Replacing a voter takes about 15 seconds after the new pod has caught up. Pause as long when you replace nodes.
  minReadySeconds: 30
  updateStrategy:
    rollingUpdate:
      maxUnavailable: 1
  template:
    metadata:
      labels:
        app: {{ $fullname | quote }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        # The servers read these settings only when they start. They reload keys and tokens by themselves.
        checksum/settings: {{ list .Values.server .Values.directories | toJson | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- if .Values.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      {{- range $field, $value := pick .Values "nodeSelector" "affinity" "tolerations" "priorityClassName" }}
      {{- if $value }}
      {{ $field }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      automountServiceAccountToken: false
      securityContext:
        {{- with .Values.seLinuxOptions }}
        seLinuxOptions: {{ toJson . }}
        {{- end }}
        # Lets the server read the secret, which other users cannot read.
        fsGroup: 24783
        seccompProfile:
          type: RuntimeDefault
      initContainers:
        - name: directories
          image: {{ quote $image }}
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
          resources: {{ toJson .Values.resources }}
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
          image: {{ quote $image }}
          args: [--override-hostname, $(NODE){{ range .Values.extraArgs }}, {{ quote . }}{{ end }}]
          env:
            - name: NODE
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
          ports:
            - { name: tcp, containerPort: 24783, protocol: TCP }
            - { name: udp, containerPort: 24783, protocol: UDP }
          resources: {{ toJson .Values.resources }}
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
          hostPath: { path: {{ quote $paths.data }}, type: DirectoryOrCreate }
        - name: database
          hostPath: { path: {{ quote $paths.database }}, type: DirectoryOrCreate }
        - name: machine-id
          hostPath: { path: /etc/machine-id, type: File }
        - name: configuration
          projected:
            defaultMode: 0440
            sources:
              - configMap: { name: {{ $fullname }} }
              - secret: { name: {{ .Values.existingSecret | default $fullname | quote }} }
        - name: configs
          configMap: { name: {{ $fullname }}-configs }
        - name: keys
          configMap: { name: {{ $fullname }}-keys }
        - name: retired-keys
          configMap: { name: {{ $fullname }}-retired-keys }
