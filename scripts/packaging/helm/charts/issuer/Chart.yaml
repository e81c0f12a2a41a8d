apiVersion: v2
name: issuer
description: Chancery's external issuer for cert-manager
type: application
version: 0.1.0
