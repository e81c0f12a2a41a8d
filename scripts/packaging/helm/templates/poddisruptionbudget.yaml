apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "chancery.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "chancery.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "chancery.selector" . | nindent 6 }}
