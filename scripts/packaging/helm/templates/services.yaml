apiVersion: v1
kind: Service
metadata:
  name: {{ include "chancery.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "chancery.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "chancery.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 7600, targetPort: api}
    - {name: public, port: 7601, targetPort: public}
    {{- if include "chancery.vault" . }}
    - {name: vault, port: 8200, targetPort: vault}
    {{- end }}
    {{- if include "chancery.estLabels" . }}
    - {name: est, port: 8443, targetPort: est}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "chancery.name" . }}-nodes
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "chancery.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Pods must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- include "chancery.selector" . | nindent 4 }}
  ports:
    - {name: node, port: 7602, targetPort: node}
    {{- if .Values.metrics.enabled }}
    - {name: metrics, port: 7604, targetPort: metrics}
    {{- end }}
