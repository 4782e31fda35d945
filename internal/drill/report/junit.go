package report

import (
	"encoding/xml"
	"fmt"
	"io"
	"strconv"
	"strings"
)

type junitSuite struct {
	Name       string          `xml:"name,attr"`
	Tests      int             `xml:"tests,attr"`
	Failures   int             `xml:"failures,attr"`
	Errors     int             `xml:"errors,attr"`
	Time       string          `xml:"time,attr"`
	Timestamp  string          `xml:"timestamp,attr"`
	Properties []junitProperty `xml:"properties>property"`
	Cases      []junitCase     `xml:"testcase"`
	Output     string          `xml:"system-out"`
}

type junitProperty struct {
	Name  string `xml:"name,attr"`
	Value string `xml:"value,attr"`
}

type junitCase struct {
	Name    string        `xml:"name,attr"`
	Class   string        `xml:"classname,attr"`
	Failure *junitProblem `xml:"failure"`
	Error   *junitProblem `xml:"error"`
	Output  string        `xml:"system-out,omitempty"`
}

// junitProblem has the text twice, because CI systems differ in which they show.
type junitProblem struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

// WriteJUnit writes one test suite with a test case for each check. A drill that ended early has one more case, with an
// error, so that it never looks green.
func (r *Report) WriteJUnit(w io.Writer) error {
	var text strings.Builder
	if err := r.WriteText(&text); err != nil {
		return err
	}
	suite := junitSuite{
		Name:       "drill." + r.Name,
		Time:       fmt.Sprintf("%.3f", r.Ended.Sub(r.Started).Seconds()),
		Timestamp:  r.Started.UTC().Format("2006-01-02T15:04:05"),
		Properties: []junitProperty{{"id", r.ID}, {"pod", r.Pod}, {"seed", strconv.FormatUint(r.Seed, 10)}},
		Output:     text.String(),
	}
	for _, c := range r.Checks {
		test := junitCase{Name: c.Name, Class: suite.Name, Output: c.Detail}
		if !c.Passed {
			test.Failure, test.Output = &junitProblem{c.Detail, c.Detail}, ""
			suite.Failures++
		}
		suite.Cases = append(suite.Cases, test)
	}
	if r.Stopped != "" {
		suite.Cases = append(suite.Cases, junitCase{Name: "ran to the end", Class: suite.Name, Error: &junitProblem{r.Stopped, r.Stopped}})
		suite.Errors++
	}
	suite.Tests = len(suite.Cases)
	body, err := xml.MarshalIndent(struct {
		XMLName xml.Name   `xml:"testsuites"`
		Suite   junitSuite `xml:"testsuite"`
	}{Suite: suite}, "", "  ")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s%s\n", xml.Header, body)
	return err
}
