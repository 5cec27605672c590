{{- $name := include "coppice.name" . }}
{{- $host := printf "$(POD_NAME).%s-learner-pods.%s" $name (include "coppice.domain" .) }}
{{- $learners := deepCopy .Values.learners }}
{{- if not $learners.storage.persistent }}
{{- /* The cluster autoscaler would never remove a node with an emptyDir. It still obeys the disruption budget. */}}
{{- $annotations := dict "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" "data" }}
{{- $learners = mergeOverwrite (dict "podAnnotations" $annotations) $learners }}
{{- /* With --reuse-values, an older chart's values lack the key. */}}
{{- $request := dig "ephemeralRequest" "8Gi" $learners.storage }}
{{- with dig "limits" "ephemeral-storage" $request ($learners.resources | default dict) }}
{{- $learners = mergeOverwrite (dict "resources" (dict "requests" (dict "ephemeral-storage" .))) $learners }}
{{- end }}
{{- end -}}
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
  template: {{- include "coppice.server" (list . "learner" $learners) | nindent 4 }}
            - --advertise-peer-urls={{ include "coppice.peerScheme" . }}://{{ $host }}:2380
            - --advertise-client-urls={{ include "coppice.clientScheme" . }}://{{ $host }}:2379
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
