{{/*
Checks for non-empty keys that the chart does not read. One that resembles an entry of known-values.yaml fails
if the result would contradict it. Each other key yields a warning, which starts with a newline. No
message shows a value, since it may be a password.
*/}}
{{- define "oxetcd.checkValues" -}}
{{- $known := .Files.Get "known-values.yaml" | fromYaml -}}
{{- $actual := dict -}}
{{- $entries := list -}}
{{- range $path, $aliases := $known.values -}}
  {{- $value := $.Values -}}
  {{- range splitList "." $path -}}
    {{- if not (kindIs "map" $value) -}}
      {{- fail (printf "%s must have keys below it, such as %s. Check their indentation" (splitList "." $path | first) $path) -}}
    {{- end -}}
    {{- $value = get $value . -}}
  {{- end -}}
  {{- $_ := set $actual $path $value -}}
  {{- $entries = append $entries (dict "names" (append $aliases $path) "actual" $value "advice" (printf "use %s" $path)) -}}
{{- end -}}
{{- $extra := toJson (list .Values.extraArgs .Values.extraEnv) -}}
{{- range $known.switches -}}
  {{- $isOn := or .always (get $actual (.value | default "")) (regexMatch (.flag | default "^$") $extra) -}}
  {{- $entries = append $entries (dict "names" .names "isSwitch" true "actual" (not (empty $isOn)) "advice" .advice) -}}
{{- end -}}
{{- $bySpelling := dict -}}
{{- range $entry := $entries -}}
  {{- range .names -}}
    {{- range include "oxetcd.spellings" . | splitList " " -}}
      {{- $_ := set $bySpelling . $entry -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $check := dict "known" $known.values "bySpelling" $bySpelling "errors" list -}}
{{- /* A parent chart sets these two. */ -}}
{{- include "oxetcd.checkKeys" (list $check "" (omit .Values "global" "enabled")) -}}
{{- include "oxetcd.checkKeys" (list $check "podSecurityContext." (pick (.Values.podSecurityContext | default dict) "enabled")) -}}
{{- with $check.errors -}}
  {{- fail (printf "the chart does not read these keys, and the result would contradict them:\n%s\nCorrect or remove them. With --reuse-values, clear one with --set KEY=''" (join "\n" .)) -}}
{{- end -}}
{{- end -}}

{{/*
A name without case and punctuation, and if it is long also without each one of its letters. Two names
share a spelling if they differ by one typing error.
*/}}
{{- define "oxetcd.spellings" -}}
{{- $name := regexReplaceAll "[^a-z0-9]" (lower .) "" -}}
{{- $name -}}
{{- if ge (len $name) 8 -}}
  {{- range until (len $name) -}}
    {{- printf " %s%s" (substr 0 . $name) (substr (add1 . | int) -1 $name) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Takes the state of the check, the prefix of a map's keys, and that map. */}}
{{- define "oxetcd.checkKeys" -}}
{{- $check := first . -}}
{{- $prefix := index . 1 -}}
{{- range $key, $value := last . -}}
  {{- $path := print $prefix $key -}}
  {{- $isRead := and (hasKey $check.known $path) (not (contains "." $key)) -}}
  {{- if not (or $isRead (has (toJson $value) (list "null" `""` "[]" "{}"))) -}}
    {{- $entry := dict -}}
    {{- range include "oxetcd.spellings" $path | splitList " " -}}
      {{- $entry = or $entry (get $check.bySpelling .) -}}
    {{- end -}}
    {{- if $entry -}}
      {{- $wanted := toString $value -}}
      {{- if $entry.isSwitch -}}
        {{- $wanted = regexMatch "(?i)^(false|no|off|0)$" $wanted | not | toString -}}
      {{- end -}}
      {{- $advice := print $entry.advice (ternary ", as nested keys" "" (contains "." $key)) -}}
      {{- if eq $wanted (toString $entry.actual) -}}
        {{- printf "\nWARNING: %q is ignored: %s." $path $advice -}}
      {{- else -}}
        {{- $_ := set $check "errors" (append $check.errors (printf "  %q: %s" $path $advice)) -}}
      {{- end -}}
    {{- else if kindIs "map" $value -}}
      {{- include "oxetcd.checkKeys" (list $check (print $path ".") $value) -}}
    {{- else -}}
      {{- printf "\nWARNING: %q is ignored: the chart has no such value." $path -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
