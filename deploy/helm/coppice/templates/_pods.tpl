{{/* The parts that pods share. Most take (list $ COMPONENT VALUES), with the values of the pod's tier. */}}

{{/* A pod template, up to its containers. */}}
{{- define "coppice.pod" -}}
{{- $ := first . }}{{ $component := index . 1 }}{{ $tier := last . -}}
metadata:
  labels:
    {{- merge (include "coppice.selector" (list $ $component) | fromYaml) $tier.podLabels | toYaml | nindent 4 }}
  {{- with $tier.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  automountServiceAccountToken: false
  {{- if include "coppice.archives" . }}
  {{- with $.Values.archive.existingServiceAccount | default (and $.Values.archive.roleArn (printf "%s-learner" (include "coppice.name" $))) }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  {{- end }}
  # A Service named coppice or etcd would otherwise set variables that the servers read as flags.
  enableServiceLinks: false
  securityContext: {{- toYaml $.Values.podSecurityContext | nindent 4 }}
  {{- with $.Values.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}
  {{- range $field := list "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
  {{- with get $tier $field }}
  {{ $field }}: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
{{- end }}

{{/* What every container has. */}}
{{- define "coppice.container" -}}
{{- $ := first . -}}
image: {{ printf "%s:%s" $.Values.image.repository ($.Values.image.tag | default $.Chart.AppVersion) | quote }}
imagePullPolicy: {{ $.Values.image.pullPolicy }}
securityContext: {{- toYaml $.Values.securityContext | nindent 2 }}
resources: {{- include "coppice.resources" (last .).resources | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* Takes the `resources` values. Kubernetes would refuse a CPU limit below the default request, so the request yields. */}}
{{- define "coppice.resources" -}}
{{- $resources := deepCopy . }}
{{- $request := (.requests).cpu | toString | replace "m" "e-3" | float64 }}
{{- $limit := (.limits).cpu | toString | replace "m" "e-3" | float64 }}
{{- if and $limit (gt $request $limit) }}{{ $_ := set $resources.requests "cpu" .limits.cpu }}{{ end }}
{{- toYaml $resources }}
{{- end }}

{{/* The pod template of a voter, learner or proxy. The caller appends its own arguments. */}}
{{- define "coppice.server" -}}
{{- $ := first . }}{{ $component := index . 1 }}{{ $tier := last . -}}
{{ include "coppice.pod" (list $ $component (set (deepCopy $tier) "affinity" (include "coppice.affinity" . | fromYaml))) }}
  terminationGracePeriodSeconds: {{ add $.Values.shutdownDelaySeconds 30 }}
  {{- include "coppice.spread" . | nindent 2 }}
  volumes: {{- include "coppice.volumes" . | trim | nindent 4 }}
  containers:
    - name: {{ $component }}
      {{- include "coppice.container" . | nindent 6 }}
      ports:
        - {name: client, containerPort: 2379}
        {{- if ne $component "proxy" }}
        - {name: peer, containerPort: 2380}
        {{- end }}
        - {name: metrics, containerPort: 2381}
      # /livez answers while a node waits for its peers or loads its data, so a slow start is not cut short.
      livenessProbe:
        httpGet: {path: /livez, port: metrics}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      # Three failures outlast an election.
      readinessProbe:
        {{- if eq $component "proxy" }}
        # Without a quorum, a proxy still serves serializable reads and backups.
        httpGet: {path: "/readyz?exclude=linearizable_read", port: metrics}
        {{- else }}
        httpGet: {path: /readyz, port: metrics}
        initialDelaySeconds: {{ int $.Values.dnsCacheSeconds }}
        {{- end }}
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 3
      env: {{- include "coppice.env" . | trim | nindent 8 }}
      volumeMounts: {{- include "coppice.mounts" . | trim | nindent 8 }}
      {{- if include "coppice.archives" . }}
      # All learners share this template. The first ones archive, because scaling down removes them last.
      command:
        - sh
        - -c
        - '[ "${POD_NAME##*-}" -lt {{ int $.Values.archive.learners }} ] || set -- "$@" --archive=; exec coppice-learner "$@"'
        - sh
      {{- else }}
      command: [coppice-{{ $component }}]
      {{- end }}
      args: {{- include "coppice.args" . | trim | nindent 8 }}
{{- end }}

{{/* "true" for the learners' pods while the archive is on. */}}
{{- define "coppice.archives" -}}
{{- if and (eq (index . 1) "learner") (include "coppice.archive" (first .)) }}true{{ end }}
{{- end }}

{{/* The tier's affinity, and a preference for nodes and zones that have fewer of its pods. */}}
{{- define "coppice.affinity" -}}
{{- $ := first . }}{{ $selector := dict "matchLabels" (include "coppice.selector" (initial .) | fromYaml) }}
{{- $affinity := deepCopy ((last .).affinity | default dict) }}
{{- $field := "preferredDuringSchedulingIgnoredDuringExecution" }}
{{- range $key, $rule := dict "topology.kubernetes.io/zone" $.Values.spread.zones "kubernetes.io/hostname" $.Values.spread.nodes }}
{{- if eq $rule "preferred" }}
{{- $apart := $affinity.podAntiAffinity | default dict }}
{{- $term := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" $key "labelSelector" $selector) }}
{{- $_ := set $affinity "podAntiAffinity" (set $apart $field (append (get $apart $field | default list) $term)) }}
{{- end }}
{{- end }}
{{- toYaml $affinity }}
{{- end }}

{{/* Preferred zones are left to coppice.affinity. The scheduler ignores all preferred constraints on a node that lacks
the label of one, so a constraint for zones would stop the spreading over nodes that have no zone. */}}
{{- define "coppice.spread" -}}
{{- $ := first . }}{{ $selector := include "coppice.selector" (initial .) -}}
topologySpreadConstraints:
  {{- range $key, $rule := dict "topology.kubernetes.io/zone" $.Values.spread.zones "kubernetes.io/hostname" $.Values.spread.nodes }}
  {{- if or (eq $rule "required") (and (eq $rule "preferred") (eq $key "kubernetes.io/hostname")) }}
  - topologyKey: {{ $key }}
    maxSkew: 1
    whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" (eq $rule "required") }}
    nodeTaintsPolicy: Honor
    labelSelector:
      matchLabels: {{- $selector | nindent 8 }}
  {{- end }}
  {{- end }}
{{- end }}

{{- define "coppice.env" -}}
{{- $ := first . }}{{ $component := index . 1 }}{{ $name := include "coppice.name" $ }}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
# Kubernetes can copy this label from the node. Without it the variable is empty, which means no zone.
- name: COPPICE_ZONE
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
- {name: COPPICE_LIMITS_FILE, value: /etc/coppice/limits/limits.conf}
{{- /* A variable, so that flags.max-connection-age overrides it. */}}
- {name: COPPICE_MAX_CONNECTION_AGE, value: 2m}
{{- range ternary (list "INITIAL_CLUSTER" "INITIAL_CLUSTER_STATE" "INITIAL_CLUSTER_TOKEN") (list "UPSTREAM") (eq $component "voter") }}
- name: COPPICE_{{ . }}
  valueFrom: {configMapKeyRef: {name: {{ $name }}-members, key: {{ . }}}}
{{- end }}
{{- if eq $component "voter" }}
{{- if $.Values.voters.rejoin }}
- name: COPPICE_REJOIN
  valueFrom: {configMapKeyRef: {name: {{ $name }}-members, key: REJOIN, optional: true}}
{{- end }}
- name: COPPICECTL_ENDPOINTS
  value: {{ include "coppice.clientScheme" $ }}://$(POD_NAME).{{ $name }}-voter.{{ include "coppice.domain" $ }}:2379
{{- include "coppice.ctlEnv" $ }}
{{- end }}
{{- if include "coppice.archives" . }}
{{- /* coppicectl needs scratch space to read an archive, and the root file system is read-only. */}}
- {name: TMPDIR, value: /var/lib/coppice}
{{- with $secret := $.Values.archive.envSecret }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" "AWS_SESSION_TOKEN" }}
- name: {{ . }}
  valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: {{ . }}, optional: {{ eq . "AWS_SESSION_TOKEN" }}}}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* coppicectl's certificates. Takes $. */}}
{{- define "coppice.ctlEnv" -}}
{{- if .Values.tls.client.enabled }}
- {name: COPPICECTL_CACERT, value: /etc/coppice/root/ca.crt}
{{- if .Values.tls.client.requireCertificate }}
- {name: COPPICECTL_CERT, value: /etc/coppice/root/tls.crt}
- {name: COPPICECTL_KEY, value: /etc/coppice/root/tls.key}
{{- end }}
{{- end }}
{{- end }}

{{- define "coppice.args" -}}
{{- $ := first . }}{{ $component := index . 1 }}{{ $tier := last . }}
- --name=$(POD_NAME)
- --listen-client-urls={{ include "coppice.clientScheme" $ }}://0.0.0.0:2379{{ if $tier.allowCompaction }}?compaction=allow{{ end }}
{{- /* When clients use TLS, the status page takes logins only over TLS. */}}
- --listen-metrics-urls=http://0.0.0.0:2381{{ if $.Values.tls.client.enabled }},https://0.0.0.0:2382{{ end }}
- --shutdown-delay={{ int $.Values.shutdownDelaySeconds }}s
- --peer-secret-file=/etc/coppice/secret/peer-secret
{{- if ne $component "proxy" }}
- --listen-peer-urls={{ include "coppice.peerScheme" $ }}://0.0.0.0:2380
- --data-dir=/var/lib/coppice/data
{{- end }}
{{- if $.Values.tls.peer.enabled }}
- --peer-cert-file=/etc/coppice/peer/tls.crt
- --peer-key-file=/etc/coppice/peer/tls.key
- --peer-trusted-ca-file=/etc/coppice/peer/ca.crt
{{- end }}
{{- if $.Values.tls.client.enabled }}
- --cert-file=/etc/coppice/server/tls.crt
- --key-file=/etc/coppice/server/tls.key
{{- if $.Values.tls.client.requireCertificate }}
- --trusted-ca-file=/etc/coppice/server/ca.crt
- --client-cert-auth=true
{{- end }}
{{- end }}
{{- if include "coppice.archives" . }}
- {{ print "--archive=" (include "coppice.archive" $) | quote }}
{{- with $.Values.archive.endpoint }}
- {{ print "--archive-endpoint=" . | quote }}
{{- end }}
{{- with $.Values.archive.region }}
- {{ print "--archive-region=" . | quote }}
{{- end }}
{{- if $.Values.archive.credentialsSecret }}
- --archive-credentials-file=/etc/coppice/archive-login/credentials
{{- end }}
{{- if $.Values.archive.caSecret }}
- --archive-cacert=/etc/coppice/archive-tls/ca.crt
{{- end }}
{{- end }}
{{- range $flag, $value := mergeOverwrite (deepCopy $.Values.flags) $tier.flags }}
{{- /* toJson writes large numbers without an exponent. */}}
- {{ printf "--%s=%s" $flag (ternary (toString $value) (toJson $value) (kindIs "string" $value)) | quote }}
{{- end }}
{{- end }}

{{/* Maps the directories under /etc/coppice to Secrets. */}}
{{- define "coppice.secrets" -}}
{{- $ := first . }}{{ $name := include "coppice.name" $ }}
secret: {{ $.Values.peerSecret.existingSecret | default (printf "%s-peer-secret" $name) | quote }}
{{- if $.Values.tls.peer.enabled }}
peer: {{ $.Values.tls.peer.existingSecret | default (printf "%s-peer" $name) | quote }}
{{- end }}
{{- if $.Values.tls.client.enabled }}
server: {{ $.Values.tls.client.existingSecret | default (printf "%s-server" $name) | quote }}
{{- if eq (index . 1) "voter" }}
root: {{ include "coppice.rootSecret" $ | quote }}
{{- end }}
{{- end }}
{{- if and (eq (index . 1) "voter") (include "coppice.etcd" $) }}
{{- with $.Values.attach.tlsSecret }}
etcd-tls: {{ quote . }}
{{- end }}
{{- with $.Values.attach.passwordSecret }}
etcd-login: {{ quote . }}
{{- end }}
{{- end }}
{{- if include "coppice.archives" . }}
{{- with $.Values.archive.credentialsSecret }}
archive-login: {{ quote . }}
{{- end }}
{{- with $.Values.archive.caSecret }}
archive-tls: {{ quote . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "coppice.volumes" -}}
{{- range $directory, $secret := include "coppice.secrets" . | fromYaml }}
- name: {{ $directory }}
  secret: {secretName: {{ quote $secret }}, defaultMode: 0440}
{{- end }}
- name: limits
  configMap: {name: {{ include "coppice.name" (first .) }}-limits, defaultMode: 0440}
{{- if and (eq (index . 1) "learner") (not (last .).storage.persistent) }}
- {name: data, emptyDir: {}}
{{- end }}
{{- with and (include "coppice.archives" .) ((first .).Values.archive).existingClaim }}
- name: archive
  persistentVolumeClaim: {claimName: {{ quote . }}}
{{- end }}
{{- end }}

{{- define "coppice.mounts" -}}
{{- range $directory, $_ := include "coppice.secrets" . | fromYaml }}
- {name: {{ $directory }}, mountPath: /etc/coppice/{{ $directory }}, readOnly: true}
{{- end }}
{{- /* The kubelet would not update a file that is mounted with subPath. */}}
- {name: limits, mountPath: /etc/coppice/limits, readOnly: true}
{{- if ne (index . 1) "proxy" }}
- {name: data, mountPath: /var/lib/coppice}
{{- end }}
{{- if and (include "coppice.archives" .) ((first .).Values.archive).existingClaim }}
- {name: archive, mountPath: /archive}
{{- end }}
{{- end }}

{{/* A claim's spec. Takes the `storage` values. */}}
{{- define "coppice.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ quote .size }}}
{{- end }}
