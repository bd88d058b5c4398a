{{- define "pipeline.name" -}}
{{- printf "%s-%s" .root.Release.Name .name | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{- define "pipeline.selector" -}}
app.kubernetes.io/instance: {{ .root.Release.Name }}
app.kubernetes.io/component: {{ .name }}
{{- end -}}

{{- define "pipeline.labels" -}}
{{ include "pipeline.selector" . }}
app.kubernetes.io/name: {{ .root.Chart.Name }}
app.kubernetes.io/version: {{ .root.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .root.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .root.Chart.Name .root.Chart.Version }}
{{- end -}}

{{- define "pipeline.image" -}}
{{- $image := .root.Values.image -}}
{{- /* On Docker Hub, the name queuebench is not ours. */ -}}
{{- $registry := $image.registry | default (ternary "localhost" "" (eq $image.prefix "queuebench")) -}}
{{- if $registry }}{{ $registry }}/{{ end }}{{ $image.prefix }}/{{ .name }}:{{ $image.tag | default .root.Chart.AppVersion }}
{{- end -}}

{{/* Client access settings of the gateway and the gRPC server, as variables in JSON. */}}
{{- define "pipeline.access" -}}
{{- $gateway := .Values.gateway -}}
{{- $env := list
  (dict "name" "RATE_LIMIT_PER_S" "value" $gateway.rateLimitPerS)
  (dict "name" "RATE_LIMIT_CLIENT_PER_S" "value" $gateway.rateLimitClientPerS)
  (dict "name" "TRUSTED_PROXIES" "value" $gateway.trustedProxies) -}}
{{- if $gateway.bearerTokenSecret.name -}}
{{- $env = append $env (dict "name" "API_BEARER_TOKEN_FILE" "value" (printf "/token/%s" $gateway.bearerTokenSecret.key)) -}}
{{- end -}}
{{- if $gateway.tlsSecret -}}
{{- $env = concat $env (list
  (dict "name" "API_TLS_CERT" "value" "/tls/tls.crt")
  (dict "name" "API_TLS_KEY" "value" "/tls/tls.key")) -}}
{{- end -}}
{{- toJson $env -}}
{{- end -}}

{{/* One service: a deployment, its service, its autoscaler and its disruption budget.
     Takes root, name, config, ports (name to number), probePort (name) and env (list); headless, when callers are to
     see every pod; tls and token, the names of secrets to mount; metricsPort, when metrics are not where the probes are. */}}
{{- define "pipeline.service" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "pipeline.name" . }}
  labels: {{- include "pipeline.labels" . | nindent 4 }}
spec:
  {{- if not .config.autoscaling.enabled }}
  replicas: {{ .config.replicas }}
  {{- end }}
  # A new pod is ready before an old one stops, so requests always have a backend.
  strategy: { type: RollingUpdate, rollingUpdate: { maxSurge: 1, maxUnavailable: 0 } }
  selector:
    matchLabels: {{- include "pipeline.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "pipeline.labels" . | nindent 8 }}
      {{- if .root.Values.prometheusScrape }}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/path: /metrics
        prometheus.io/port: {{ .metricsPort | default (get .ports .probePort) | quote }}
      {{- end }}
    spec:
      {{- with .root.Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      automountServiceAccountToken: false
      # Variables such as PROCESSOR_PORT=tcp://… for every service would be read as settings.
      enableServiceLinks: false
      securityContext: {{- toYaml .root.Values.podSecurityContext | nindent 8 }}
      # Covers endpoint removal, the drain and a margin.
      terminationGracePeriodSeconds: {{ add .config.shutdownSeconds 10 }}
      containers:
        - name: {{ .name }}
          image: {{ include "pipeline.image" . }}
          imagePullPolicy: {{ .root.Values.image.pullPolicy }}
          securityContext: {{- toYaml .root.Values.containerSecurityContext | nindent 12 }}
          env:
            - { name: BIND_HOST, value: "::" }
            - { name: RUST_LOG, value: {{ .root.Values.logLevel | quote }} }
            - { name: LOG_FORMAT, value: {{ .root.Values.logFormat | quote }} }
            {{- with .config.maxInFlightBytes }}
            # Bounds the bytes in flight, so that they fit into the memory below.
            - { name: MAX_IN_FLIGHT_BYTES, value: {{ printf "%.0f" (float64 .) | quote }} }
            {{- end }}
            - { name: SHUTDOWN_DEADLINE_S, value: {{ .config.shutdownSeconds | quote }} }
            {{- with .root.Values.otlpEndpoint }}
            - { name: OTEL_EXPORTER_OTLP_ENDPOINT, value: {{ . | quote }} }
            {{- end }}
            {{- range .env }}
            {{- if .value }}
            {{- /* A million would be written as 1e+06, which does not parse as an integer. */}}
            - { name: {{ .name }}, value: {{ ternary (printf "%.15g" .value) (toString .value) (kindIs "float64" .value) | quote }} }
            {{- else if .valueFrom }}
            - name: {{ .name }}
              valueFrom: {{- toYaml .valueFrom | nindent 16 }}
            {{- end }}
            {{- end }}
            {{- with concat (.root.Values.extraEnv | default list) (.config.extraEnv | default list) }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- range $name, $port := .ports }}
            - { name: {{ $name }}, containerPort: {{ $port }} }
            {{- end }}
          startupProbe:
            httpGet: { path: /health, port: {{ .probePort }} }
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /health, port: {{ .probePort }} }
            periodSeconds: 10
            timeoutSeconds: 3
          readinessProbe:
            httpGet: { path: /ready, port: {{ .probePort }} }
            periodSeconds: 5
            timeoutSeconds: 3
          lifecycle:
            # Endpoints are updated while this waits; late requests are still served.
            preStop: { sleep: { seconds: 3 } }
          resources: {{- toYaml .config.resources | nindent 12 }}
          {{- if or .tls .token }}
          volumeMounts:
            {{- if .tls }}
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- end }}
            {{- if .token }}
            - { name: token, mountPath: /token, readOnly: true }
            {{- end }}
      volumes:
        {{- if .tls }}
        - { name: tls, secret: { secretName: {{ .tls }} } }
        {{- end }}
        {{- if .token }}
        - { name: token, secret: { secretName: {{ .token }} } }
        {{- end }}
          {{- end }}
      {{- with .root.Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .root.Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "pipeline.selector" . | nindent 14 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "pipeline.name" . }}
  labels: {{- include "pipeline.labels" . | nindent 4 }}
  {{- with (.config.service | default dict).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ (.config.service | default dict).type | default "ClusterIP" }}
  {{- if .headless }}
  clusterIP: None
  # Callers skip unresponsive pods and tell clients when all are down. That needs the addresses of unready
  # pods too.
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{- include "pipeline.selector" . | nindent 4 }}
  ports:
    {{- range $name, $port := .ports }}
    - { name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }} }
    {{- end }}
{{- if .config.autoscaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "pipeline.name" . }}
  labels: {{- include "pipeline.labels" . | nindent 4 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: {{ include "pipeline.name" . }} }
  minReplicas: {{ .config.autoscaling.minReplicas }}
  maxReplicas: {{ .config.autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: { type: Utilization, averageUtilization: {{ .config.autoscaling.targetCPU }} }
{{- end }}
{{- if .config.disruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "pipeline.name" . }}
  labels: {{- include "pipeline.labels" . | nindent 4 }}
spec:
  {{- if hasKey .config.disruptionBudget "minAvailable" }}
  minAvailable: {{ .config.disruptionBudget.minAvailable }}
  {{- else }}
  maxUnavailable: {{ .config.disruptionBudget.maxUnavailable | default 1 }}
  {{- end }}
  selector:
    matchLabels: {{- include "pipeline.selector" . | nindent 6 }}
{{- end }}
{{- end -}}
