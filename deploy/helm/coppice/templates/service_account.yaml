{{- with and (include "coppice.archive" .) .Values.archive.roleArn -}}
# EKS gives the pods of this account a token for the role. It has no rights in Kubernetes.
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "coppice.metadata" (list $ "learner" "-learner") | nindent 2 }}
  annotations:
    eks.amazonaws.com/role-arn: {{ quote . }}
automountServiceAccountToken: false
{{- end }}
