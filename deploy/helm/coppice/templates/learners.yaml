{{- $name := include "coppice.name" . }}
{{- $host := printf "$(POD_NAME).%s-learner-pods.%s" $name (include "coppice.domain" .) }}
{{- $learners := .Values.learners -}}
# A StatefulSet gives each learner a DNS name that the certificates cover.
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "coppice.metadata" (list . "learner" "-learner") | nindent 2 }}
  {{- if not $learners.autoscaling.enabled }}
  annotations:
    coppice/replicas: {{ int $learners.replicas | quote }}
  {{- end }}
spec:
  serviceName: {{ $name }}-learner-pods
  {{- if not $learners.autoscaling.enabled }}
  replicas: {{ include "coppice.replicas" (list . "StatefulSet" "-learner" $learners) }}
  {{- else }}
  {{- /* Kubernetes resets the field to 1 when an upgrade drops it, so repeat the current number. */}}
  {{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (print $name "-learner") }}
  {{- /* An autoscaler does not scale up from 0, so it must not begin there. */}}
  {{- $least := ternary $learners.autoscaling.minReplicas 0 (hasKey (.metadata.annotations | default dict) "coppice/replicas") }}
  replicas: {{ .spec.replicas | default $least | int }}
  {{- end }}
  {{- end }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "coppice.selector" (list . "learner") | nindent 6 }}
  {{- if $learners.storage.persistent }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Delete}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "coppice.claim" $learners.storage | nindent 8 }}
  {{- end }}
  template: {{- include "coppice.server" (list . "learner" $learners) | nindent 4 }}
            - --advertise-peer-urls={{ include "coppice.peerScheme" . }}://{{ $host }}:2380
            - --advertise-client-urls={{ include "coppice.clientScheme" . }}://{{ $host }}:2379
{{- if $learners.autoscaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {{- include "coppice.metadata" (list . "learner" "-learner") | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: {{ $name }}-learner}
  minReplicas: {{ int $learners.autoscaling.minReplicas }}
  maxReplicas: {{ int $learners.autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ int $learners.autoscaling.targetCPUUtilization }}}
  behavior:
    # Each new learner copies all data, and each removed one moves its watches to the others.
    scaleUp:
      policies: [{type: Pods, value: 2, periodSeconds: 60}]
    scaleDown:
      policies: [{type: Pods, value: 1, periodSeconds: 120}]
{{- end }}
