# Every node reads this file even while it is empty, so that setting the first limit restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "coppice.metadata" (list . "limits" "-limits") | nindent 2 }}
data:
  limits.conf: {{ .Values.rateLimits | default "" | toJson }}
