# Install the issuer for cert-manager; see docs/guides/cert-manager.md. Only one release in a
# Kubernetes cluster can do that.
enabled: false

image:
  # Required. The same image as that of the nodes.
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# HOST:PORT of Chancery's API; separate several with commas. The default is this release's Service.
addr: ""

# The name of a ConfigMap that you created, with Chancery's CA bundle under the key ca.pem.
# The controller adds a key with the CAs of the current nodes.
caConfigMap: chancery-ca

# The service account that a namespace needs in order to get certificates. The controller can
# request tokens for every service account of this name, so give them no permissions in Kubernetes.
requesterServiceAccount: chancery-requester

# The audience of those tokens, as in `chancery idp add --audience`.
audience: chancery

# The service account of cert-manager's controller, which may then approve requests for the issuer.
# Set the name to "" if approver-policy or another program approves them.
approver:
  name: cert-manager
  namespace: cert-manager

resources:
  requests:
    cpu: 10m
    memory: 64Mi

# 100 and 101 are the IDs of the image's user and group.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 100
  runAsGroup: 101
  seccompProfile:
    type: RuntimeDefault

nodeSelector: {}
tolerations: []
