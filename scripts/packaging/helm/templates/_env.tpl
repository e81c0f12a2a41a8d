{{/*
The node configuration that the chart manages, as a YAML map of environment variables. They
override .Values.config. None depends on .Values.replicas, so scaling restarts no pod.
*/}}
{{- define "chancery.env" -}}
{{- $name := include "chancery.name" . }}
{{- $domain := include "chancery.podDomain" . }}
{{- $secrets := "/run/secrets/chancery" -}}

{{/* fsGroup makes secret files group-readable, which a node accepts only in this directory. */}}
CREDENTIALS_DIRECTORY: {{ $secrets }}
CHANCERY_NODE_NAME: $(POD_NAME)
{{/* A subdirectory, because the root of a volume may contain lost+found. */}}
CHANCERY_DATA_DIR: /var/lib/chancery/data
CHANCERY_ADVERTISE_API: $(POD_NAME).{{ $domain }}:7600
CHANCERY_ADVERTISE_PUBLIC: $(POD_NAME).{{ $domain }}:7601
CHANCERY_ADVERTISE_NODE: $(POD_NAME).{{ $domain }}:7602
CHANCERY_ADVERTISE_GOSSIP: $(POD_NAME).{{ $domain }}:7603
CHANCERY_LISTEN_METRICS: {{ ternary ":7604" "off" .Values.metrics.enabled | quote }}
{{- if include "chancery.vault" . }}
CHANCERY_LISTEN_VAULT: ":8200"
{{- end }}
{{- with include "chancery.estLabels" . }}
CHANCERY_LISTEN_EST: ":8443"
CHANCERY_EST_LABELS: {{ quote . }}
{{- end }}

{{- $short := printf "%s.%s" $name .Release.Namespace }}
{{- $hosts := list $name $short (printf "%s.svc" $short) (include "chancery.serviceHost" .) "localhost" }}
CHANCERY_TLS_HOSTS: {{ concat $hosts .Values.tls.hosts | join "," | quote }}
{{- if .Values.tls.existingSecret }}
CHANCERY_TLS_BROWSER_CERT: {{ $secrets }}/api/tls.crt
CHANCERY_TLS_BROWSER_KEY: {{ $secrets }}/api/tls.key
{{- end }}

CHANCERY_CLUSTER_NAME: {{ quote .Values.clusterName }}
CHANCERY_CLUSTER_JOIN_TOKEN_FILE: {{ $secrets }}/$(POD_NAME).token
{{- $peers := list }}
{{- range until (int .Values.bootstrapReplicas) }}
{{- $peers = append $peers (printf "%s-%d.%s:7602" $name . $domain) }}
{{- end }}
{{- with $peers }}
CHANCERY_CLUSTER_PEERS: {{ join "," . }}
CHANCERY_CLUSTER_SECRET_FILE: {{ $secrets }}/cluster.secret
CHANCERY_CLUSTER_ADMIN_CERT: {{ $secrets }}/admin.crt
{{- end }}

{{- if .Values.backups.enabled }}
CHANCERY_BACKUP_DIR: /var/backups/chancery
{{- end }}

{{- $keystore := .Values.keystore }}
{{- if and (eq $keystore.driver "soft") (not $keystore.key_file) (not $keystore.passphrase_file) }}
CHANCERY_KEYSTORE_KEY_FILE: {{ $secrets }}/seal.key
{{- else if and (eq $keystore.driver "pkcs11") (not $keystore.pin_file) }}
CHANCERY_KEYSTORE_PIN_FILE: {{ $secrets }}/pin
{{- end }}
{{- range $key, $value := $keystore }}
CHANCERY_KEYSTORE_{{ upper $key }}: {{ quote $value }}
{{- end }}
{{- end }}
