{{- include "coppice.check" . }}
{{- $name := include "coppice.name" . }}
{{- $bootstrap := include "coppice.bootstrap" . }}
{{- $members := list }}{{ $urls := list }}
{{- range until (int .Values.voters.replicas) }}
{{- $url := printf "%s://%s-voter-%d.%s-voter.%s:2380" (include "coppice.peerScheme" $) $name . $name (include "coppice.domain" $) }}
{{- $urls = append $urls $url }}
{{- $members = append $members (printf "%s-voter-%d=%s" $name . $url) }}
{{- end -}}
# These settings matter only when a process starts. Keeping them out of the pod templates lets voters be added and removed
# without restarting the other pods.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "coppice.metadata" (list . "voter" "-members") | nindent 2 }}
data:
  {{- /* It outlasts attach.endpoints, so that endpoints that were removed too early can be set again. */}}
  {{- if or (include "coppice.etcd" .) (dig "data" "ATTACHED" "" (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members"))) }}
  ATTACHED: "true"
  {{- end }}
  BOOTSTRAP: {{ $bootstrap }}
  DEFAULT_RETENTION: {{ include "coppice.defaultRetention" . | quote }}
  INITIAL_CLUSTER: {{ join "," $members | quote }}
  INITIAL_CLUSTER_STATE: {{ ternary "existing" "new" (eq $bootstrap "join") }}
  INITIAL_CLUSTER_TOKEN: {{ .Values.clusterToken | default (printf "%s/%s" .Release.Namespace $name) | quote }}
  {{- /* A single voter has nobody to ask, and with --rejoin it would refuse to found the cluster. */}}
  REJOIN: {{ gt (int .Values.voters.replicas) 1 | quote }}
  UPSTREAM: {{ join "," $urls | quote }}
