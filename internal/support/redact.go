package support

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"
)

const (
	redacted = "[redacted]"
	// minSecret is the length of the shortest value that is looked for. Shorter ones, such as "true", occur everywhere by chance.
	minSecret = 6
	// A long value is also looked for in pieces, because logs and events truncate text. Only its first maxPieces count.
	pieceSize, maxPieces = 16, 256
)

// secrets gathers the values that must not appear in a bundle.
type secrets struct {
	values map[string]bool
	public []string // names that the bundle shows anyway
}

// add adds a value, and the parts of it that a program may use by themselves, such as the end of --password=x.
func (s *secrets) add(value string) {
	if len(value) < minSecret {
		return
	}
	parts := []string{value}
	for word := range strings.FieldsFuncSeq(value, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`"',;&?`, r) }) {
		if _, assigned, ok := strings.Cut(word, "="); ok {
			parts = append(parts, assigned)
		}
	}
	for word := range strings.FieldsFuncSeq(value, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`"',;&?=/:@()`, r) }) {
		if strings.ContainsFunc(word, unicode.IsDigit) && strings.ContainsFunc(word, unicode.IsLetter) { // not a word of a script
			parts = append(parts, word)
		}
	}
	for i := range min(len(value)/pieceSize, maxPieces) {
		parts = append(parts, value[i*pieceSize:][:pieceSize])
	}
	if s.values == nil {
		s.values = map[string]bool{}
	}
	for _, part := range parts {
		if len(part) >= minSecret {
			s.values[part] = true
		}
	}
}

// addJSON adds the sensitive values of a manifest, an image's configuration or a file of registry credentials. It ignores
// anything that is not JSON.
func (s *secrets) addJSON(document []byte) {
	var root any
	if json.Unmarshal(document, &root) == nil {
		s.walk("", root)
	}
}

// walk visits a JSON value that is stored under key.
func (s *secrets) walk(key string, value any) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			s.walk(key, item)
		}
	case map[string]any:
		for name, item := range v {
			switch {
			case key == "annotations" && !ownAnnotation(name), key == "httpget" && name == "path":
				s.walk("value", item)
			case key == "sysctls", key == "annotations", key == "labels":
			case key == "env" && name == "name":
			default:
				s.walk(strings.ToLower(name), item)
			}
		}
	case string:
		switch key {
		case "name", "image":
			s.public = append(s.public, v)
		case "env": // an image's, as NAME=VALUE
			_, assigned, _ := strings.Cut(v, "=")
			s.add(assigned)
		case "auth": // USER:PASSWORD in base64
			plain, _ := base64.StdEncoding.DecodeString(v)
			_, password, _ := strings.Cut(string(plain), ":")
			s.add(password)
			s.add(v)
		case "value", "command", "args", "entrypoint", "cmd", "password", "identitytoken", "registrytoken":
			s.add(v)
		}
	}
}

// addEnvironment adds the values of the OpenTelemetry exporter's headers. A collector may quote them in an error.
func (s *secrets) addEnvironment(variables []string) {
	for _, variable := range variables {
		name, list, _ := strings.Cut(variable, "=")
		if !strings.Contains(name, "OTEL_") || !strings.HasSuffix(name, "_HEADERS") {
			continue
		}
		for header := range strings.SplitSeq(strings.Trim(list, "\"' \r\n"), ",") {
			_, value, _ := strings.Cut(header, "=")
			plain, _ := url.PathUnescape(value)
			s.add(value)
			s.add(plain)
		}
	}
}

// ownAnnotation reports whether drover defines the annotation.
func ownAnnotation(key string) bool {
	domain, _, ok := strings.Cut(key, "/")
	return ok && (domain == "drover.dev" || strings.HasSuffix(domain, ".drover.dev"))
}

// redactor returns a redactor of the values. It spares those that are part of a public name: an argument "postgres" must not
// hide the pod postgres-0.
func (s *secrets) redactor() *redactor {
	public := strings.Join(slices.Compact(slices.Sorted(slices.Values(s.public))), "\n")
	forms := map[string]bool{}
	for value := range s.values {
		if strings.Contains(public, value) {
			continue
		}
		for range 3 { // an error quotes a value, and the log quotes the error
			forms[value] = true
			quoted := strconv.Quote(value)
			value = quoted[1 : len(quoted)-1]
		}
	}
	var pairs []string
	longestFirst := func(a, b string) int { return cmp.Or(len(b)-len(a), cmp.Compare(a, b)) }
	for _, form := range slices.SortedFunc(maps.Keys(forms), longestFirst) {
		pairs = append(pairs, form, redacted)
	}
	return &redactor{values: strings.NewReplacer(pairs...)}
}

// A redactor removes known values, and whatever has the shape of a secret.
type redactor struct{ values *strings.Replacer }

type shape struct {
	pattern     *regexp.Regexp
	replacement string
}

// shapes find secrets that no pod has now: those of removed pods, of rejected requests, and of drover itself.
var shapes = sync.OnceValue(func() (all []shape) {
	for _, s := range [][2]string{
		// A rejected request's error quotes the request.
		{`(invalid_argument"?[ ,]"?error"?[=:]).*`, `$1"` + redacted + `"`},
		// The agent and runc quote a command that they cannot start.
		{`\b(running ).*?( in (?:container|pod) [\w.-]+:)`, `$1` + redacted + `$2`},
		{`(exec: \\*").*`, `$1` + redacted},
		// URLs keep their scheme and host.
		{`(\b[a-z][a-z0-9+.-]*://)[^\s/"]*@`, `$1` + redacted + `@`},
		{`(\b[a-z][a-z0-9+.-]*://[^\s/?"]+)[/?][^\s"]*[^\s"\\:,;]`, `$1/` + redacted},
		// Credentials before a registry's name. A digest after a tag, as in redis:7@sha256:, is not one.
		{`[^\s"'/:=]+:[^\s"/]+@([\w-]+(?:\.[\w-]+)+|[\w-]+(?::\d+)?/)`, redacted + `@$1`},
		{`(?i)\b(bearer|basic) [\w.~+/=-]{12,}`, `$1 ` + redacted},
		{`\beyJ[\w-]{8,}\.[\w-]+\.[\w-]*`, redacted}, // a JSON web token
		{`(?i)\bdrover\d+-[a-z2-7]{32,}`, redacted},  // a join token
		{`(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*-----|\z)`, redacted},
		// A Go stack trace shows the words of each call's arguments, and after a crash the registers.
		{`(?m)\([{}0-9a-fx?., _]*0x[{}0-9a-fx?., _]*\)$`, `(...)`},
		{`(?m)(^|: )([a-z][a-z0-9]{1,5} +)0x[0-9a-f]+$`, `$1$2` + redacted},
	} {
		all = append(all, shape{regexp.MustCompile(s[0]), s[1]})
	}
	return all
})

// generated redacts text that quotes no user, such as a routing table. An env value that is an address must not hide a route.
func (*redactor) generated(data []byte) []byte {
	for _, s := range shapes() {
		data = s.pattern.ReplaceAll(data, []byte(s.replacement))
	}
	return data
}

// text redacts text that may quote anything.
func (r *redactor) text(data []byte) []byte {
	return r.generated([]byte(r.values.Replace(string(data))))
}

var jsonString = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`"(?:[^"\\]|\\.)*":?`) })

// json redacts the string values of valid JSON, and keeps it valid.
func (r *redactor) json(data []byte) []byte {
	return jsonString().ReplaceAllFunc(data, func(token []byte) []byte {
		var value string
		if json.Unmarshal(token, &value) != nil { // a key, with its colon
			return token
		}
		if clean := string(r.text([]byte(value))); clean != value {
			token, _ = json.Marshal(clean) // a string can always be encoded
		}
		return token
	})
}
