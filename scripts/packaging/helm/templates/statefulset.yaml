{{- $name := include "chancery.name" . }}
{{- if and .Release.IsInstall (lt (int .Values.replicas) (int .Values.bootstrapReplicas)) }}
{{- fail "replicas must be at least bootstrapReplicas, because bootstrapping waits for all of those pods" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "chancery.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # No pod is ready until all the pods that bootstrap the cluster are running.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  updateStrategy:
    type: {{ ternary "OnDelete" "RollingUpdate" .Values.maintenance }}
  selector:
    matchLabels: {{- include "chancery.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "chancery.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        checksum/config: {{ sha256sum .Values.config | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "chancery.serviceAccount" . }}
      automountServiceAccountToken: false
      # Service links would add CHANCERY_* variables, which a node may read as configuration.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 40
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "chancery.selector" . | fromYaml)) }}
          {{- if eq .Values.podAntiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: {{- list $term | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: {{- list (dict "weight" 100 "podAffinityTerm" $term) | toYaml | nindent 12 }}
          {{- end }}
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" "initContainers" }}
      {{- with get $.Values $key }}
      {{- dict $key . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      containers:
        - name: chancery
          image: {{ include "chancery.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if .Values.maintenance }}
          # Process 1 ignores SIGTERM unless it has a handler.
          command: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
          {{- else }}
          command: [chancery, server, --config, /etc/chancery/chancery.toml]
          # A node with a long Raft log may need minutes to start.
          startupProbe:
            httpGet: {path: /livez, port: public}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 180
          livenessProbe:
            httpGet: {path: /livez, port: public}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            # Keep serving until the Service has stopped sending new connections.
            preStop:
              exec:
                command: [sleep, "5"]
          {{- end }}
          # /readyz passes without a quorum, so that CRLs and public keys stay reachable.
          readinessProbe:
            httpGet: {path: /readyz, port: public}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            {{- range $key, $value := include "chancery.env" . | fromYaml }}
            - name: {{ $key }}
              value: {{ quote $value }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: api, containerPort: 7600}
            - {name: public, containerPort: 7601}
            - {name: node, containerPort: 7602}
            - {name: gossip, containerPort: 7603}
            - {name: gossip-udp, containerPort: 7603, protocol: UDP}
            {{- if .Values.metrics.enabled }}
            - {name: metrics, containerPort: 7604}
            {{- end }}
            {{- if include "chancery.vault" . }}
            - {name: vault, containerPort: 8200}
            {{- end }}
            {{- if include "chancery.estLabels" . }}
            - {name: est, containerPort: 8443}
            {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/chancery, readOnly: true}
            - {name: secrets, mountPath: /run/secrets/chancery, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - {name: data, mountPath: /var/lib/chancery}
            {{- if .Values.backups.enabled }}
            - {name: backups, mountPath: /var/backups/chancery}
            # The node stores its rollback guard here, unless its HSM can hold it.
            - {name: backups, mountPath: /var/lib/chancery-guard, subPath: guard}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        - name: secrets
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret:
                  name: {{ required "set existingSecret to the name of the Secret that you created; see values.yaml for its keys" .Values.existingSecret | quote }}
              # An admin creates this Secret to give join tokens to waiting pods.
              - secret:
                  name: {{ $name }}-join
                  optional: true
              {{- with .Values.tls.existingSecret }}
              - secret:
                  name: {{ quote . }}
                  items:
                    - {key: tls.crt, path: api/tls.crt}
                    - {key: tls.key, path: api/tls.key}
              {{- end }}
        - name: tmp
          emptyDir: {}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    {{- include "chancery.claim" (merge (dict "name" "data") .Values.persistence) | nindent 4 }}
    {{- if .Values.backups.enabled }}
    {{- include "chancery.claim" (merge (dict "name" "backups") .Values.backups) | nindent 4 }}
    {{- end }}
