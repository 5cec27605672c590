{{ include "coppice.scalable" (list . "proxy" "Deployment" .Values.proxies) }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 25%}
  selector:
    matchLabels: {{- include "coppice.selector" (list . "proxy") | nindent 6 }}
  template: {{- include "coppice.server" (list . "proxy" .Values.proxies) | nindent 4 }}
            # Clients that sync their endpoints from the member list keep using the Service.
            - --advertise-client-urls={{ include "coppice.endpoint" . }}
{{- if include "coppice.autoscaled" .Values.proxies }}
---
{{ include "coppice.autoscaler" (list . "proxy" "Deployment" .Values.proxies) }}
  behavior:
    # A new proxy gets clients only as they reconnect, so it cannot help with a short burst.
    scaleUp:
      stabilizationWindowSeconds: 30
      policies: [{type: Percent, value: 100, periodSeconds: 60}]
    # A removed proxy's clients reconnect at once. Scaling ignores the disruption budget, so this repeats its limit.
    scaleDown:
      policies: [{type: Percent, value: 25, periodSeconds: 120}]
{{- end }}
