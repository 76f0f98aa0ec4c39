{{/* Refuses the mistakes that values.schema.json cannot express, or cannot report without printing a secret. */}}
{{- define "ciruela.checkValues" -}}
  {{- $keys := .Values.deployKeys -}}
  {{- if not .Values.image.repository -}}
    {{- fail "image.repository is empty: push the image to your registry, and set its name without the tag" -}}
  {{- end -}}
  {{- if not (or $keys.master $keys.named) -}}
    {{- fail "no deploy key is configured: set deployKeys.master to a public key, such as the line in ~/.ssh/id_ciruela.pub" -}}
  {{- end -}}
  {{- if hasKey (.Values.podLabels | default dict) "app" -}}
    {{- fail "podLabels.app would replace the label that selects the servers: use another name" -}}
  {{- end -}}

  {{- $key := `(^|\s)ssh-ed25519\s+AAAAC3NzaC1lZDI1NTE5[A-Za-z0-9+/]{48}(\s|$)` -}}
  {{- $remedy := "is not an Ed25519 public key: copy the line from the .pub file" -}}
  {{- include "ciruela.checkLines" (list "deployKeys.master" $keys.master $key $remedy) -}}
  {{- range $name, $text := $keys.named -}}
    {{- include "ciruela.checkLines" (list (print "deployKeys.named." $name) $text $key $remedy) -}}
  {{- end -}}
  {{- range $name, $text := $keys.retired -}}
    {{- $remedy := `is not a retired key: write expiry-time="YYYYMMDDZ", a space and the public key` -}}
    {{- include "ciruela.checkLines" (list (print "deployKeys.retired." $name) $text (print "expiry-time=.*" $key) $remedy) -}}
  {{- end -}}
  {{- $token := `^\S+\s+(pages|metrics)\s+SHA256:[A-Za-z0-9+/]{43}\s*(#|$)` -}}
  {{- $remedy = "is not the digest of a token: copy the line from page-tokens.txt, and not the token itself" -}}
  {{- include "ciruela.checkLines" (list "pageTokens" .Values.pageTokens $token $remedy) -}}

  {{- range $directory, $settings := .Values.directories -}}
    {{- range $option := list "upload-keys" "download-keys" -}}
      {{- range $name := get $settings $option | default list -}}
        {{- if not (or (hasKey $keys.named $name) (hasKey $keys.retired $name)) -}}
          {{- fail (printf "directories.%s.%s lists %s: add that name to deployKeys.named" $directory $option $name) -}}
        {{- end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- range $name := concat (keys (.Values.server.directories | default dict)) (get .Values.server "enforce-download-keys" | default list) -}}
    {{- if not (hasKey $.Values.directories $name) -}}
      {{- fail (printf "server has settings for the base directory %s: add that name to directories" $name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{/* Takes a list: the name of a value, its text, the pattern of a valid line, and the message for any other line. */}}
{{- define "ciruela.checkLines" -}}
  {{- range $at, $line := splitList "\n" (index . 1 | default "") -}}
    {{- if not (or (regexMatch `^\s*(#|$)` $line) (regexMatch (index $ 2) (trim $line))) -}}
      {{- fail (printf "line %d of %s %s" (add1 $at) (first $) (last $)) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
