{{/* The prefix of all resource names. */}}
{{- define "coppice.name" -}}
{{- .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-coppice" .Release.Name) (contains "coppice" .Release.Name)) -}}
{{- end }}

{{/* What follows a Service's name in DNS. */}}
{{- define "coppice.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "coppice.peerScheme" -}}
{{ ternary "https" "http" .Values.tls.peer.enabled }}
{{- end }}

{{- define "coppice.clientScheme" -}}
{{ ternary "https" "http" .Values.tls.client.enabled }}
{{- end }}

{{/* The URL of the client Service. */}}
{{- define "coppice.endpoint" -}}
{{ include "coppice.clientScheme" . }}://{{ include "coppice.name" . }}.{{ include "coppice.domain" . }}:2379
{{- end }}

{{/* The client Service, or the voters if the proxies have a namespace, where backups are refused. */}}
{{- define "coppice.backupEndpoints" -}}
{{- if get .Values.proxies.flags "namespace" }}
{{- $name := include "coppice.name" . }}
{{- range $i := until (int .Values.voters.replicas) }}
{{- if $i }},{{ end }}{{ include "coppice.clientScheme" $ }}://{{ $name }}-voter-{{ $i }}.{{ $name }}-voter.{{ include "coppice.domain" $ }}:2379
{{- end }}
{{- else }}{{ include "coppice.endpoint" . }}{{ end }}
{{- end }}

{{/* The tier behind the client Service. */}}
{{- define "coppice.frontTier" -}}
{{- if or .Values.proxies.replicas (include "coppice.autoscaled" .Values.proxies) }}proxy
{{- else if or .Values.learners.replicas .Values.learners.autoscaling.enabled }}learner
{{- else }}voter
{{- end }}
{{- end }}

{{/* The Secret with the root user's client certificate, and the CA that signed the servers' certificate. */}}
{{- define "coppice.rootSecret" -}}
{{- with .Values.tls.client -}}
{{ .existingRootSecret | default .existingSecret | default (printf "%s-client-root" (include "coppice.name" $)) }}
{{- end }}
{{- end }}

{{/* The value of --attach-etcd, or nothing. An upgrade that reuses an older chart's values has no `attach`. */}}
{{- define "coppice.etcd" -}}
{{- with .Values.attach }}{{ join "," .endpoints }}{{ end }}
{{- end }}

{{/* The value of --archive, or nothing. An upgrade that reuses an older chart's values has no `archive`. */}}
{{- define "coppice.archive" -}}
{{- with .Values.archive }}{{ if .url }}{{ .url }}{{ else if .existingClaim }}/archive{{ end }}{{ end }}
{{- end }}

{{/* Takes (list $ COMPONENT). */}}
{{- define "coppice.selector" -}}
app.kubernetes.io/name: coppice
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* A resource's name, namespace and labels. Takes (list $ COMPONENT SUFFIX). */}}
{{- define "coppice.metadata" -}}
{{- $ := first . -}}
name: {{ include "coppice.name" $ }}{{ last . }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "coppice.selector" (initial .) | nindent 2 }}
  app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
  helm.sh/chart: {{ printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_" }}
{{- end }}
