{{- with regexFind `(?m)^\s*\[\s*(advertise|cluster|keystore|listen)\s*\]` .Values.config }}
{{- fail (printf "config must not contain %s, because the chart sets that section: see values.yaml" (trim .)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "chancery.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "chancery.labels" . | nindent 4 }}
data:
  chancery.toml: |
    # The pod's CHANCERY_* environment variables contain the rest of the configuration.
    {{- .Values.config | nindent 4 }}
