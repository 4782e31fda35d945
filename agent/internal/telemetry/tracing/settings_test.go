package tracing

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http/httpguts"
)

// read reads variables that are separated by spaces. "~" stands for OTEL_EXPORTER_OTLP_.
func read(variables string) (*settings, error) {
	env := map[string]string{}
	for v := range strings.FieldsSeq(strings.ReplaceAll(variables, "~", "OTEL_EXPORTER_OTLP_")) {
		name, value, _ := strings.Cut(v, "=")
		env[name] = value
	}
	return readSettings(func(name string) string { return env[name] })
}

func TestEndpoint(t *testing.T) {
	for variables, want := range map[string]string{
		"":               "off",
		"~PROTOCOL=nope": "off",
		"~ENDPOINT=http://c:1 OTEL_SDK_DISABLED=TRUE":         "off",
		"~ENDPOINT=http://c:1 OTEL_TRACES_EXPORTER=none":      "off",
		"OTEL_TRACES_EXPORTER=otlp":                           "http://localhost:4318/v1/traces",
		"OTEL_TRACES_EXPORTER=otlp ~PROTOCOL=grpc":            "http://localhost:4317/v1/traces",
		"~ENDPOINT=https://c/otlp/":                           "https://c/otlp/v1/traces",
		"~ENDPOINT=http://c:1 ~TRACES_ENDPOINT=http://d:2/in": "http://d:2/in",
		"~TRACES_ENDPOINT=c:1 ~PROTOCOL=grpc":                 "https://c:1",
		"~TRACES_ENDPOINT=c:1 ~PROTOCOL=grpc ~INSECURE=true":  "http://c:1",
	} {
		s, err := read(variables)
		require.NoError(t, err, variables)
		got := "off"
		if s != nil {
			got = s.endpoint.String()
		}
		require.Equal(t, want, got, variables)
	}
}

func TestInvalidSettingsSayWhatToUse(t *testing.T) {
	for variables, want := range map[string]string{
		"OTEL_TRACES_EXPORTER=zipkin":       `OTEL_TRACES_EXPORTER is "zipkin": use otlp or none`,
		"~TRACES_PROTOCOL=http/json":        `OTEL_EXPORTER_OTLP_TRACES_PROTOCOL is "http/json": use http/protobuf (usually port 4318) or grpc`,
		"~TIMEOUT=10s":                      "milliseconds",
		"~COMPRESSION=zstd":                 "use gzip or none",
		"~HEADERS=a=b,secret":               "OTEL_EXPORTER_OTLP_HEADERS: entry 2 is not key=value",
		"~HEADERS=a=secret%0Ab":             "entry 1",
		"~TRACES_ENDPOINT=secret@c:4318":    "must be an http or https URL",
		"~CERTIFICATE=/dev/null":            "has no certificate",
		"~CLIENT_CERTIFICATE=/no/such/file": "must name a certificate and its key",
	} {
		s, err := read("~ENDPOINT=http://c:1 " + variables)
		require.Nil(t, s)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestInvalidSettingsTurnTracesOff(t *testing.T) {
	setEnv(t, "OTEL_TRACES_EXPORTER=zipkin")
	tracer, log := open(t, "ams")
	require.Nil(t, tracer.exporter)
	require.Contains(t, log.String(), `level=ERROR msg="traces are off`)
}

func FuzzParseHeaders(f *testing.F) {
	f.Add("authorization=Basic%20YQ==, a = b,,")
	f.Add("a=%0D%0A")
	f.Fuzz(func(t *testing.T, text string) {
		header, _ := parseHeaders(text)
		for key, values := range header {
			require.True(t, httpguts.ValidHeaderFieldName(key))
			require.NotContains(t, strings.Join(values, ""), "\n")
		}
	})
}
