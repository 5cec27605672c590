{{/* The learners' pod template. Takes $. */}}
{{- define "coppice.learnerTemplate" -}}
{{- $host := printf "$(POD_NAME).%s-learner-pods.%s" (include "coppice.name" .) (include "coppice.domain" .) }}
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
{{ include "coppice.server" (list . "learner" $learners) }}
        - --advertise-peer-urls={{ include "coppice.peerScheme" . }}://{{ $host }}:2380
        - --advertise-client-urls={{ include "coppice.clientScheme" . }}://{{ $host }}:2379
{{- end }}
