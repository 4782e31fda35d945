package check

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"

	"github.com/prometheus/common/model"

	"github.com/drover-mesh/drover/internal/drill/scenario"
)

// tryPrometheus runs an instant query from the command's own network, also when the pod is in a lab.
func tryPrometheus(ctx context.Context, spec scenario.Prometheus) error {
	server, err := url.Parse(spec.URL)
	if err != nil {
		return errors.New("the Prometheus URL is invalid") // err would quote a password
	}
	endpoint, parameters := server.JoinPath("api/v1/query"), server.Query()
	parameters.Set("query", spec.Query)
	endpoint.RawQuery = parameters.Encode()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint.String(), nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Errorf("querying Prometheus at %s: %w", server.Host, errors.Unwrap(err)) // without the URL, as reports are shared
	}
	defer resp.Body.Close()
	samples, err := readSamples(resp.Body)
	if err != nil {
		return fmt.Errorf("querying Prometheus at %s (status %d): %w", server.Host, resp.StatusCode, err)
	}
	if len(samples) == 0 {
		return errors.New("the query returned no data; if that is fine, append `or vector(0)`")
	}
	for _, s := range samples {
		name, value := "the result", float64(s.Value)
		if len(s.Metric) > 0 {
			name = fmt.Sprintf("%.*s", maxQuoted, s.Metric)
		}
		switch {
		case math.IsNaN(value) || s.Histogram != nil:
			return fmt.Errorf("%s is not a number", name)
		case spec.Min != nil && value < *spec.Min:
			return fmt.Errorf("%s is %g, below the min of %g", name, value, *spec.Min)
		case spec.Max != nil && value > *spec.Max:
			return fmt.Errorf("%s is %g, above the max of %g", name, value, *spec.Max)
		}
	}
	return nil
}

// readSamples reads the answer to an instant query.
func readSamples(r io.Reader) (samples []model.Sample, err error) {
	var answer struct {
		Error string `json:"error"`
		Data  struct {
			Type   string          `json:"resultType"`
			Result json.RawMessage `json:"result"`
		} `json:"data"`
	}
	if err := json.NewDecoder(io.LimitReader(r, maxAnswer)).Decode(&answer); err != nil {
		return nil, errors.New("the answer is not a query result of at most 1 MiB; check the URL, or aggregate the query")
	}
	switch {
	case answer.Error != "":
		return nil, fmt.Errorf("%.*s", maxQuoted, answer.Error)
	case answer.Data.Type == "vector":
		err = json.Unmarshal(answer.Data.Result, &samples)
		return samples, err
	case answer.Data.Type == "scalar":
		var scalar model.Scalar
		err = json.Unmarshal(answer.Data.Result, &scalar)
		return []model.Sample{{Value: scalar.Value}}, err
	}
	return nil, fmt.Errorf("the result has the type %.20q; the query must return an instant vector or a scalar", answer.Data.Type)
}
