{{- if .Values.enabled }}
{{- $service := ternary .Release.Name (printf "%s-chancery" .Release.Name) (contains "chancery" .Release.Name) }}
{{- $repository := required "set issuer.image.repository to that of the nodes" .Values.image.repository }}
{{- $tag := required "set issuer.image.tag to that of the nodes" .Values.image.tag }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: chancery-issuer
  namespace: {{ quote .Release.Namespace }}
  labels: &labels
    app.kubernetes.io/name: chancery-issuer
    app.kubernetes.io/instance: {{ quote .Release.Name }}
spec:
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      serviceAccountName: chancery-issuer
      enableServiceLinks: false
      securityContext: {{ toJson .Values.podSecurityContext }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      containers:
        - name: issuer
          {{- /* A number from a values file is a float, which would print with an exponent. */}}
          image: {{ printf "%s:%v" $repository (ternary (int64 $tag) $tag (kindIs "float64" $tag)) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - chancery-issuer
            - {{ print "-addr=" (.Values.addr | default (printf "%s.%s.svc:7600" $service .Release.Namespace)) | quote }}
            - {{ print "-namespace=" .Release.Namespace | quote }}
            - {{ print "-ca-configmap=" .Values.caConfigMap | quote }}
            - {{ print "-service-account=" .Values.requesterServiceAccount | quote }}
            - {{ print "-audience=" .Values.audience | quote }}
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
{{- end }}
