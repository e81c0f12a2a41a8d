apiVersion: v2
name: chancery
description: A distributed authority for signing keys
type: application
version: 0.2.0
home: https://github.com/chancery-project/chancery
keywords: [pki, certificate-authority, hsm, signing]
dependencies:
  - {name: issuer, version: 0.1.0, condition: issuer.enabled}
