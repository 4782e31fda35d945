package report

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/drover-mesh/drover/test/fixture"
)

// Users' programs read these files.
func TestFormatOfReports(t *testing.T) {
	fixture.Record(t, "drill-report", func(dir string, r *Report) error {
		var asJSON, asJUnit bytes.Buffer
		return errors.Join(r.WriteJSON(&asJSON), os.WriteFile(filepath.Join(dir, "report.json"), asJSON.Bytes(), 0o600),
			r.WriteJUnit(&asJUnit), os.WriteFile(filepath.Join(dir, "junit.xml"), asJUnit.Bytes(), 0o600))
	}, func(dir string) (r *Report, err error) {
		text, err := os.ReadFile(filepath.Join(dir, "report.json"))
		if err == nil {
			err = json.Unmarshal(text, &r)
		}
		return r, err
	})
}
