{{- if .Values.enabled }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: chancery-issuer
  namespace: {{ quote .Release.Namespace }}
---
# The controller checks cluster-wide issuers as this account.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote .Values.requesterServiceAccount }}
  namespace: {{ quote .Release.Namespace }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: chancery-issuer
rules:
  - apiGroups: [cert-manager.io]
    resources: [certificaterequests]
    verbs: [list, watch]
  - apiGroups: [cert-manager.io]
    resources: [certificaterequests/status]
    verbs: [update]
  - apiGroups: [chancery-project.github.io]
    resources: [chanceryissuers, chanceryclusterissuers]
    verbs: [list, watch]
  - apiGroups: [chancery-project.github.io]
    resources: [chanceryissuers/status, chanceryclusterissuers/status]
    verbs: [update]
  - apiGroups: [""]
    resources: [serviceaccounts/token]
    resourceNames: [{{ quote .Values.requesterServiceAccount }}]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: chancery-issuer
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: chancery-issuer}
subjects:
  - {kind: ServiceAccount, name: chancery-issuer, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: chancery-issuer
  namespace: {{ quote .Release.Namespace }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ quote .Values.caConfigMap }}]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: chancery-issuer
  namespace: {{ quote .Release.Namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: chancery-issuer}
subjects:
  - {kind: ServiceAccount, name: chancery-issuer, namespace: {{ quote .Release.Namespace }}}
---
# As with cert-manager's Issuer, a namespace's editors manage its issuers. These use only that
# namespace's token. Editors cannot set their status.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: chancery-issuer-edit
  labels:
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  - apiGroups: [chancery-project.github.io]
    resources: [chanceryissuers]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: chancery-issuer-view
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [chancery-project.github.io]
    resources: [chanceryissuers]
    verbs: [get, list, watch]
{{- if .Values.approver.name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: chancery-issuer-approver
rules:
  - apiGroups: [cert-manager.io]
    resources: [signers]
    resourceNames: [chanceryissuers.chancery-project.github.io/*, chanceryclusterissuers.chancery-project.github.io/*]
    verbs: [approve]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: chancery-issuer-approver
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: chancery-issuer-approver}
subjects:
  - {kind: ServiceAccount, name: {{ quote .Values.approver.name }}, namespace: {{ quote .Values.approver.namespace }}}
{{- end }}
{{- end }}
