{{/* The number of learners and proxies. */}}

{{/* "true" if a tier has an autoscaler. Takes the tier's values. An upgrade that reuses an older chart's values has no
proxies.autoscaling. */}}
{{- define "coppice.autoscaled" -}}
{{- if (.autoscaling).enabled }}true{{ end }}
{{- end }}

{{/* "true" if an autoscaled workload must repeat its running number of replicas, which a rollback would then apply again.
Kubernetes resets the field to 1 when an upgrade drops it, unless Helm uses server-side apply and another field manager
owns it. Takes (list $ COMPONENT KIND VALUES). */}}
{{- define "coppice.pinsReplicas" -}}
{{- $ := first . }}
{{- $live := lookup "apps/v1" (index . 2) $.Release.Namespace (print (include "coppice.name" $) "-" (index . 1)) }}
{{- $before := dig "metadata" "annotations" "coppice/replicas" "" $live }}
{{- if and $live (include "coppice.autoscaled" (last .)) (ne $before "autoscaled") }}
{{- $serverSide := false }}{{ $owned := false }}
{{- range $live.metadata.managedFields }}
{{- $fields := dig "fieldsV1" "f:spec" dict . }}
{{- if and (eq .operation "Apply") (hasKey $fields "f:selector") }}
{{- $serverSide = not (hasPrefix "v3." $.Capabilities.HelmVersion.Version) }}
{{- $owned = or $owned (hasKey $fields "f:replicas") }}
{{- end }}
{{- end }}
{{- /* After an upgrade that repeated the number, Helm shares it with whoever scaled the workload. */}}
{{- range $live.metadata.managedFields }}
{{- if eq (get . "subresource") "scale" }}{{ $owned = false }}{{ end }}
{{- end }}
{{- if or $owned (not $serverSide) (not $live.spec.replicas) }}true{{ end }}
{{- end }}
{{- end }}

{{/* A workload from its kind to its number of replicas. That is the running number, which `kubectl scale` or an
autoscaler may have set, unless the value has changed since the last upgrade. Takes (list $ COMPONENT KIND VALUES). */}}
{{- define "coppice.scalable" -}}
{{- $ := first . }}{{ $component := index . 1 }}{{ $kind := index . 2 }}{{ $tier := last . }}
{{- $live := lookup "apps/v1" $kind $.Release.Namespace (print (include "coppice.name" $) "-" $component) }}
{{- $before := dig "metadata" "annotations" "coppice/replicas" "" $live -}}
apiVersion: apps/v1
kind: {{ $kind }}
metadata: {{- include "coppice.metadata" (list $ $component (print "-" $component)) | nindent 2 }}
{{- $pins := include "coppice.pinsReplicas" . }}
{{- if or (eq $component "learner") (not $pins) }}
  annotations:
{{- end }}
{{- if eq $component "learner" }}
    coppice/template: {{ include "coppice.learnerTemplate" $ | sha256sum | quote }}
{{- end }}
{{- if $pins }}
spec:
  {{- /* An autoscaler does not scale up from 0, so it must not begin there. */}}
  replicas: {{ $live.spec.replicas | default (ternary 0 $tier.autoscaling.minReplicas (empty $before)) | int }}
{{- else if include "coppice.autoscaled" $tier }}
    coppice/replicas: autoscaled
spec:
{{- else }}
  {{- $wanted := int $tier.replicas }}
    coppice/replicas: {{ quote $wanted }}
spec:
  replicas: {{ if eq $before (toString $wanted) }}{{ int $live.spec.replicas }}{{ else }}{{ $wanted }}{{ end }}
{{- end }}
{{- end }}

{{/* An autoscaler, up to its behavior. Takes (list $ COMPONENT KIND VALUES). */}}
{{- define "coppice.autoscaler" -}}
{{- $ := first . }}{{ $component := index . 1 }}{{ $scaling := (last .).autoscaling -}}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {{- include "coppice.metadata" (list $ $component (print "-" $component)) | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: {{ index . 2 }}, name: {{ include "coppice.name" $ }}-{{ $component }}}
  minReplicas: {{ int $scaling.minReplicas }}
  maxReplicas: {{ int $scaling.maxReplicas }}
  metrics:
    {{- if $scaling.targetReadUtilization }}
    {{- /* It replaces the CPU target, because an autoscaler follows whichever metric asks for more pods. */}}
    - type: Pods
      pods:
        metric: {name: coppice_read_busy_ratio}
        target: {type: AverageValue, averageValue: {{ mul 10 $scaling.targetReadUtilization }}m}
    {{- else }}
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ int $scaling.targetCPUUtilization }}}
    {{- end }}
{{- end }}
