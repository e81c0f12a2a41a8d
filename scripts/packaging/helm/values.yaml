image:
  # Required. The registry path and tag to which you pushed the image from `make package`.
  # Quote a tag that looks like a decimal or octal number, such as "1.0" or "010".
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
# For example: [{name: registry-login}]
imagePullSecrets: []

# Required. The name of a Secret that you created. The chart generates no secrets.
# Each key becomes a file in /run/secrets/chancery:
#   cluster.secret  from `chancery cluster bootstrap`; the first pods authenticate each other with it
#   admin.crt       from the same command; the first admin's certificate
#   kit.pub         from the same command; the public part of the kit, to which backups are encrypted
#   seal.key        for the soft driver: the output of `chancery keystore create-key-file`
#   pin             for the pkcs11 driver: the token's PIN
existingSecret: ""

# The number of pods. Before you lower it, run `chancery node remove` for each pod that will stop.
replicas: 3

# The number of pods that bootstrap the cluster. It must be odd. Do not raise it after the
# installation: any additional pod waits for a join token instead.
# Once the cluster runs, you can set it to 0. The pods then never bootstrap a new cluster, even if
# all of the original pods lose their volumes.
bootstrapReplicas: 3

# The name of the Chancery cluster. Do not change it after the installation, because the aliases of
# AWS KMS keys contain it. Clusters in the same AWS account and Region need different names.
clusterName: chancery

# The [keystore] section of the node configuration. $(POD_NAME) expands to the pod's name.
# key_file and pin_file default to seal.key and pin from existingSecret.
keystore:
  # With the soft driver, a pod's private keys are lost if its volume is lost.
  driver: soft

  # AWS KMS. Set the IAM role in serviceAccount.annotations.
  # driver: awskms
  # region: eu-west-1
  # generate_in_memory: true

  # An HSM. Each pod needs its own token. Mount the module with extraVolumes.
  # Kubernetes restarts a pod whose PIN was rejected, and each restart uses one PIN attempt.
  # driver: pkcs11
  # module: /opt/hsm/libpkcs11.so
  # token_label: $(POD_NAME)
  # generate_in_memory: true  # if `chancery keystore check` asks for it

# Additional node configuration in TOML; see docs/reference/configuration.md. Changing it restarts
# the pods one at a time. For example:
# config: |
#   [log]
#   format = "json"
config: ""

tls:
  # Additional DNS names and IP addresses for each node's certificate, such as a load balancer's.
  # The names of the client Service are always included, and so is localhost for port forwarding.
  hosts: []
  # The name of an optional kubernetes.io/tls Secret. The API port presents its certificate to
  # clients that connect to one of that certificate's DNS names.
  existingSecret: ""

# The Service for clients: the API on port 7600 and the public endpoints on port 7601.
service:
  type: ClusterIP
  annotations: {}

# The DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

metrics:
  # Serve /metrics on port 7604 of each pod, without authentication.
  enabled: false

est:
  # Serve EST for each ISSUER.PROFILE on port 8443 of the client Service; see docs/guides/est.md.
  labels: []

vault:
  # Serve Vault's clients on port 8200 of the client Service; see docs/guides/vault-clients.md.
  enabled: false

# Kubernetes does not let you change the next two sections after the installation.
# An empty storageClass selects the default class.

# Each pod's volume for its data directory.
persistence:
  size: 10Gi
  storageClass: ""

# Each pod's second volume, for encrypted backups and the node's rollback guard.
backups:
  enabled: true
  size: 10Gi
  storageClass: ""

serviceAccount:
  # If false, the pods use an existing service account with the name below.
  create: true
  # The default is the StatefulSet's name.
  name: ""
  # For example: {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/chancery"}
  annotations: {}

# Keep the memory request equal to the limit. Kubernetes then never swaps out keys or PINs.
resources:
  requests:
    cpu: 250m
    memory: 1Gi
  limits:
    memory: 1Gi

# 100 and 101 are the IDs of the image's user and group. If you change fsGroup, Kubernetes makes the
# existing files group-readable; see "Change fsGroup" in docs/operations/kubernetes.md.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 100
  runAsGroup: 101
  fsGroup: 101
  # The policy Always would make the data directory group-readable, which a node rejects.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# A node needs no capabilities. It disables its own core dumps and does not lock memory.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# required: each pod needs its own Kubernetes node. preferred: pods may share one.
podAntiAffinity: required

# If true, pods that you delete restart without the server, so that you can run offline commands
# such as `chancery node rebuild` in them. Other pods keep running.
maintenance: false

# The external issuer for cert-manager. charts/issuer/values.yaml has its other values.
issuer:
  enabled: false

# These values are copied into the pod template.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
extraEnv: []
# For example, an init container can copy a PKCS#11 module into an emptyDir volume.
initContainers: []
extraVolumes: []
extraVolumeMounts: []
