{{/* Rejects what values.schema.json cannot: combinations of values, and unsafe changes to a running cluster. */}}
{{- define "coppice.check" -}}
{{- $name := include "coppice.name" . }}
{{- /* A pod's revision label has up to 63 characters: this name, "-learner-" and a hash of ten. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,42}[a-z0-9])?$" $name) }}
{{- fail (printf "the name %q must start with a letter and have at most 44 lower-case letters, digits and dashes: choose another release name or set fullnameOverride" $name) }}
{{- end }}
{{- include "coppice.checkFlags" . }}
{{- if include "coppice.etcd" . }}{{ include "coppice.checkAttach" . }}{{ end }}
{{- include "coppice.checkAutoscaling" . }}
{{- if include "coppice.archive" . }}{{ include "coppice.checkArchive" . }}{{ end }}
{{- with .Values.tls.client }}
{{- if and .enabled .requireCertificate .existingSecret (not .existingRootSecret) }}
{{- fail "tls.client.existingSecret needs tls.client.existingRootSecret, a client certificate for backups and coppicectl" }}
{{- end }}
{{- if and .existingRootSecret (not .existingSecret) }}
{{- fail "tls.client.existingRootSecret needs tls.client.existingSecret, because the generated CA did not sign it" }}
{{- end }}
{{- end }}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members") }}
{{- if and (include "coppice.etcd" $) (not .data.ATTACHED) }}
{{- fail "attach.endpoints cannot be added to an installed release, because only a new cluster can attach to etcd: install another release" }}
{{- end }}
{{- include "coppice.checkChange" (list $ (splitList "," .data.UPSTREAM)) }}
{{- include "coppice.checkStorage" $ }}
{{- include "coppice.checkRestart" $ }}
{{- include "coppice.checkLearners" $ }}
{{- else }}
{{- if .Release.IsUpgrade }}{{ include "coppice.checkNoVoters" . }}{{ end }}
{{- end }}
{{- end }}

{{/* An upgrade may lack the ConfigMap only if the release has no voters yet, as when it enables this chart as a
dependency. Without a connection to Kubernetes, lookup finds nothing. */}}
{{- define "coppice.checkNoVoters" -}}
{{- $name := include "coppice.name" . }}
{{- $selector := include "coppice.selector" (list . "voter") | fromYaml }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- if deepEqual (dig "spec" "selector" "matchLabels" dict .) $selector }}
{{- $installed := trimSuffix "-voter" .metadata.name }}
{{- if ne $installed $name }}
{{- fail (printf "the name cannot change from %s to %s, because Helm would delete the voters and found an empty cluster: set fullnameOverride=%s" $installed $name $installed) }}
{{- end }}
{{- fail (printf "the ConfigMap %s-members is missing, so this upgrade cannot be checked: create it again with `helm rollback` to the current revision" $name) }}
{{- end }}
{{- end }}
{{- end }}

{{/* A changed pod template stops a voter even if another is down. The override names one upgrade, because Helm can carry
values over to later ones. */}}
{{- define "coppice.checkRestart" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (print (include "coppice.name" .) "-voter") }}
{{- $hash := include "coppice.voterTemplate" $ | sha256sum }}
{{- $changed := ne $hash (dig "metadata" "annotations" "coppice/template" "" .) }}
{{- $ready := dig "status" "readyReplicas" 0 . | int }}
{{- $override := printf "%d-%s" $.Release.Revision (trunc 8 $hash) }}
{{- if and $changed (lt $ready (int .spec.replicas)) (ne $.Values.voters.forceRestart $override) }}
{{- fail (printf "this upgrade restarts the voters, but only %d of %d are ready, so the cluster could lose its quorum: repair them first, or if this upgrade is the repair, add --set voters.forceRestart=%s" $ready (int .spec.replicas) $override) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Without a quorum no learner is ready, and the learners may have the last copy of the data. A changed pod template
deletes their emptyDirs, from Kubernetes 1.37 all at once. Scaling down also deletes persistent volumes. */}}
{{- define "coppice.checkLearners" -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (print (include "coppice.name" .) "-learner") }}
{{- $count := dig "spec" "replicas" 0 $live | int }}
{{- if and $count (not (dig "status" "readyReplicas" 0 $live)) }}
{{- $next := include "coppice.scalable" (list . "learner" "StatefulSet" .Values.learners) | fromYaml }}
{{- $hash := get $next.metadata.annotations "coppice/template" }}
{{- $action := "" }}
{{- if and (not $live.spec.volumeClaimTemplates) (ne $hash (dig "metadata" "annotations" "coppice/template" "" $live)) }}
{{- $action = "restarts learners that have no persistent volumes" }}
{{- else if lt (dig "replicas" $count ($next.spec | default dict) | int) $count }}
{{- $action = "removes learners" }}
{{- end }}
{{- $override := printf "%d-%s" .Release.Revision (trunc 8 $hash) }}
{{- if and $action (ne (.Values.learners.forceRestart | default "") $override) }}
{{- fail (printf "this upgrade %s, which deletes their data, but none is ready, so that may be the last copy: repair the cluster first, or back up the learners (docs/operating/recover.md) and add --set learners.forceRestart=%s" $action $override) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Kubernetes refuses to change a StatefulSet's claim templates, and that would leave a failed release. */}}
{{- define "coppice.checkStorage" -}}
{{- range $component, $storage := dict "voter" .Values.voters.storage "learner" .Values.learners.storage }}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace (print (include "coppice.name" $) "-" $component) }}
{{- $before := "" }}{{ $after := "" }}
{{- range .spec.volumeClaimTemplates }}
{{- $before = print (include "coppice.bytes" .spec.resources.requests.storage) " " (get .spec "storageClassName") }}
{{- end }}
{{- if or (eq $component "voter") $storage.persistent }}
{{- $after = print (include "coppice.bytes" $storage.size) " " ($storage.className | default "") }}
{{- end }}
{{- if ne $before $after }}
{{- fail (printf "%ss.storage cannot change while the StatefulSet %s exists: follow docs/operating/kubernetes.md#grow-the-volumes" $component .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes a quantity. Kubernetes rewrites those, such as 1.5Gi to 1536Mi, so their texts cannot be compared. */}}
{{- define "coppice.bytes" -}}
{{- $unit := regexFind "[a-zA-Z]*$" (toString .) }}
{{- $factors := dict "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 }}
{{- printf "%.0f" (mulf (trimSuffix $unit (toString .)) (get $factors $unit | default 1)) }}
{{- end }}

{{- define "coppice.checkAutoscaling" -}}
{{- range $path, $tier := pick .Values "learners" "proxies" }}
{{- if include "coppice.autoscaled" $tier }}
{{- if gt (int $tier.autoscaling.minReplicas) (int $tier.autoscaling.maxReplicas) }}
{{- fail (printf "%s.autoscaling.minReplicas is greater than maxReplicas" $path) }}
{{- end }}
{{- if and $tier.autoscaling.targetReadUtilization (eq $path "proxies") }}
{{- fail "proxies.autoscaling.targetReadUtilization: only learners have this target; use targetCPUUtilization" }}
{{- end }}
{{- if not (or $tier.autoscaling.targetReadUtilization (dig "requests" "cpu" "" $tier.resources) (dig "limits" "cpu" "" $tier.resources)) }}
{{- fail (printf "%s.autoscaling needs %s.resources.requests.cpu" $path $path) }}
{{- end }}
{{- end }}
{{- end }}
{{- $age := get (mergeOverwrite (deepCopy .Values.flags) .Values.proxies.flags) "max-connection-age" | toString }}
{{- if and (include "coppice.autoscaled" .Values.proxies) (regexMatch "^0[^1-9]*$" $age) }}
{{- fail "proxies.autoscaling needs a max-connection-age above 0, or new proxies get no clients: set proxies.flags.max-connection-age=2m" }}
{{- end }}
{{- end }}

{{- define "coppice.checkAttach" -}}
{{- if eq .Values.voters.bootstrap "restore" }}
{{- fail "voters.bootstrap=restore cannot be used with attach.endpoints, because an attached cluster gets its data from etcd" }}
{{- end }}
{{- with .Values.attach }}
{{- if ne (empty .user) (empty .passwordSecret) }}
{{- fail "attach.user and attach.passwordSecret must be set together" }}
{{- end }}
{{- range .endpoints }}
{{- if ne (hasPrefix "https://" .) (not (empty $.Values.attach.tlsSecret)) }}
{{- fail (printf "attach.endpoints has %s, but https:// needs attach.tlsSecret, and http:// cannot use it" .) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "coppice.checkArchive" -}}
{{- $archive := .Values.archive }}
{{- if $archive.existingClaim }}
{{- range list "url" "endpoint" "region" "credentialsSecret" "envSecret" "roleArn" "existingServiceAccount" "caSecret" }}
{{- if get $archive . }}{{ fail (printf "archive.%s is for S3, so it cannot be used with archive.existingClaim" .) }}{{ end }}
{{- end }}
{{- else if ne 1 (list $archive.credentialsSecret $archive.envSecret $archive.roleArn $archive.existingServiceAccount | compact | len) }}
{{- fail "archive.url needs exactly one of archive.credentialsSecret, archive.envSecret, archive.roleArn and archive.existingServiceAccount" }}
{{- end }}
{{- with .Values.learners }}
{{- if lt (ternary .autoscaling.minReplicas .replicas .autoscaling.enabled | int) (int $archive.learners) }}
{{- fail (printf "archive.learners is greater than learners.%s" (ternary "autoscaling.minReplicas" "replicas" .autoscaling.enabled)) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "coppice.checkFlags" -}}
{{- $owned := "^(name|archive(-(endpoint|region|credentials-file|cacert))?|attach-.*|data-dir|config-file|upstream|rejoin|shutdown-delay|peer-secret-file|client-cert-auth|initial-(cluster.*|advertise-peer-urls)|(listen|advertise)-(client|peer|metrics)-urls|(peer-)?(cert|key|trusted-ca)-file)$" }}
{{- range $path, $flags := dict "flags" .Values.flags "voters.flags" .Values.voters.flags "learners.flags" .Values.learners.flags "proxies.flags" .Values.proxies.flags }}
{{- range $flag, $_ := $flags }}
{{- if regexMatch $owned $flag }}
{{- fail (printf "%s.%s: the chart sets --%s itself" $path $flag $flag) }}
{{- end }}
{{- if and (eq $flag "limits-file") $.Values.rateLimits }}
{{- fail (printf "%s.%s would override rateLimits: set only one of them" $path $flag) }}
{{- end }}
{{- if eq $flag "force-new-cluster" }}
{{- fail (printf "%s.%s would turn every voter into a separate cluster: restore a backup instead" $path $flag) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes (list $ URLS), with the peer URLs of the installed voters. */}}
{{- define "coppice.checkChange" -}}
{{- $ := first . }}{{ $urls := last . }}
{{- $before := len $urls }}{{ $after := int $.Values.voters.replicas }}
{{- if not (hasPrefix (print (include "coppice.peerScheme" $) "://") (first $urls)) }}
{{- fail "tls.peer.enabled cannot change, because voters with and without TLS cannot talk during a rolling restart: uninstall, which keeps the voters' volumes, and install again" }}
{{- end }}
{{- if and (ne $before $after) (or (ne $.Values.voters.bootstrap "join") (ne (int $.Values.voters.confirmReplicas) $after)) }}
{{- fail (printf "voters.replicas would change from %d to %d: first add or remove the members with coppicectl, then also set voters.bootstrap=join,voters.confirmReplicas=%d (docs/operating/kubernetes.md)" $before $after $after) }}
{{- end }}
{{- if and (gt $before 2) (le (mul 2 $after) $before) }}
{{- fail (printf "voters.replicas would fall from %d to %d, which is not a quorum: remove fewer voters at a time" $before $after) }}
{{- end }}
{{- end }}
