{{- /* These are templates because `helm upgrade` ignores the directory crds. */}}
{{- if .Values.enabled }}
{{- range $kind, $scope := dict "ChanceryIssuer" "Namespaced" "ChanceryClusterIssuer" "Cluster" }}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: {{ lower $kind }}s.chancery-project.github.io
  annotations:
    # Deleting the definition would delete every issuer.
    helm.sh/resource-policy: keep
spec:
  group: chancery-project.github.io
  scope: {{ $scope }}
  names:
    kind: {{ $kind }}
    plural: {{ lower $kind }}s
    categories: [cert-manager]
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Status, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          description: Has Chancery sign cert-manager's CertificateRequests.
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [issuer, profile]
              properties:
                issuer:
                  description: The name of the issuer in Chancery.
                  type: string
                  pattern: &name ^[a-z0-9][a-z0-9-]{0,62}$
                profile:
                  description: The name of the certificate profile in Chancery.
                  type: string
                  pattern: *name
            status:
              type: object
              properties:
                conditions:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status]
                    properties:
                      type: {type: string}
                      status: {type: string}
                      reason: {type: string}
                      message: {type: string}
                      observedGeneration: {type: integer, format: int64}
                      lastTransitionTime: {type: string, format: date-time}
{{- end }}
{{- end }}
