{{- $name := include "coppice.name" . }}
{{- $learners := .Values.learners -}}
# A StatefulSet gives each learner a DNS name that the certificates cover.
{{ include "coppice.scalable" (list . "learner" "StatefulSet" $learners) }}
  serviceName: {{ $name }}-learner-pods
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "coppice.selector" (list . "learner") | nindent 6 }}
  {{- if $learners.storage.persistent }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Delete}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "coppice.claim" $learners.storage | nindent 8 }}
  {{- end }}
  template: {{- include "coppice.learnerTemplate" . | nindent 4 }}
{{- if $learners.autoscaling.enabled }}
---
{{ include "coppice.autoscaler" (list . "learner" "StatefulSet" $learners) }}
  behavior:
    # Each new learner copies all data, and each removed one moves its watches to the others.
    scaleUp:
      # A compaction keeps all learners busy for a moment, and more of them would not help.
      stabilizationWindowSeconds: 60
      policies: [{type: Pods, value: 2, periodSeconds: 60}]
    scaleDown:
      # At the same load, the average dips whenever the proxies gather their reads on fewer learners.
      stabilizationWindowSeconds: 600
      policies: [{type: Pods, value: 1, periodSeconds: 120}]
{{- end }}
