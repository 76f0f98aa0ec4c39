image:
  # The image that packaging/container/Containerfile builds. A released chart has this filled in.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullSecrets: []

# Public keys, one per line, as ssh-keygen -t ed25519 writes them. A change needs no restart.
deployKeys:
  # The keys that may deploy to every path.
  master: ""
  # By NAME, the keys for the base directories that list NAME in upload-keys or download-keys.
  named: {}
  # By NAME, or as master, former keys whose versions remain valid. Each needs an expiry-time.
  retired: {}

# The base directories. /NAME is stored in /srv/ciruela/NAME on each node. An entry takes the keys of configs/NAME.yaml,
# except directory, and defaults to append-only: false and num-levels: 1. To omit /site, set it to null.
directories:
  site: {}

# The keys of server.yaml. A change here or in directories restarts the servers one at a time.
server:
  mode: closed
  keep-versions: 5
  # Three servers vote on conditional changes, and another server takes the seat of one that disappears.
  voter-count: 3

# The name of a Secret with the entry cluster.key, from ciruela-server keygen. Its other entries, such as a
# tls-certificate, appear in the configuration directory too. Required with helm template and Argo CD.
# If empty, the chart generates a Secret with the name of the DaemonSet, which outlives upgrades and the release itself.
existingSecret: ""

# The lines of page-tokens.txt, which holds no secrets. ciruela-server token --add NAME -c . writes the file.
pageTokens: ""

# An idle server uses about 70 MiB. Set no memory limit below 512Mi.
resources:
  requests:
    cpu: 100m
    memory: 256Mi

# The name of the DaemonSet, the Service and the other objects. Defaults to the name of the release, and in a subchart
# to RELEASE-ciruela, or RELEASE-ALIAS. A change replaces all pods at once.
fullnameOverride: ""

# The directories on each node: data (default: /srv/ciruela) and database (default: /var/lib/ciruela). A second release
# on the same nodes needs its own. A change moves no files, and the paths inside the pods stay the same.
hostPaths: {}

# Further options of ciruela-server, such as --keep-replaced=10m. The probes and the Service need the default port.
extraArgs: []

# Gives the servers the addresses of their nodes, so that clients outside Kubernetes can deploy.
hostNetwork: false
clusterDomain: cluster.local
nodeSelector: {}
affinity: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# Where SELinux is enforced, hostPath volumes need { type: spc_t }.
seLinuxOptions: {}
