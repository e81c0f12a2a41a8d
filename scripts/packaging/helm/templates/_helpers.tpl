{{/* The name of the StatefulSet. Kubernetes limits it to 52 characters. */}}
{{- define "chancery.name" -}}
{{- $name := ternary .Release.Name (printf "%s-chancery" .Release.Name) (contains "chancery" .Release.Name) -}}
{{- if or (gt (len $name) 52) (not (regexMatch "^[a-z][a-z0-9-]*$" $name)) -}}
{{- fail (printf "the name %q must start with a letter, contain no dots and have at most 52 characters: choose another release name" $name) -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{- define "chancery.selector" -}}
app.kubernetes.io/name: chancery
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "chancery.labels" -}}
{{ include "chancery.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- define "chancery.serviceAccount" -}}
{{ .Values.serviceAccount.name | default (include "chancery.name" .) }}
{{- end }}

{{/* The DNS name of the client Service. */}}
{{- define "chancery.serviceHost" -}}
{{ include "chancery.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The DNS domain in which each pod has a stable name. */}}
{{- define "chancery.podDomain" -}}
{{ include "chancery.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The image. A tag of digits arrives as a number, which would otherwise print as 2.0261227e+07. */}}
{{- define "chancery.image" -}}
{{- $repository := required "set image.repository to the image that you pushed" .Values.image.repository -}}
{{- $tag := required "set image.tag to the tag of the image that you pushed" .Values.image.tag -}}
{{ $repository }}:{{ kindIs "string" $tag | ternary $tag (int64 $tag) }}
{{- end }}

{{/* Not empty if the pods serve Vault's clients. With --reuse-values, the section may be missing. */}}
{{- define "chancery.vault" -}}
{{- if (.Values.vault).enabled }}true{{ end -}}
{{- end }}

{{/* The EST labels, separated by commas. It is empty if the pods do not serve EST. */}}
{{- define "chancery.estLabels" -}}
{{- (.Values.est).labels | default list | join "," -}}
{{- end }}

{{/* A claim template. The argument is a dict with name, size and storageClass. */}}
{{- define "chancery.claim" -}}
- metadata:
    name: {{ .name }}
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .storageClass }}
    storageClassName: {{ quote . }}
    {{- end }}
    resources:
      requests:
        storage: {{ .size }}
{{- end }}
