package schema

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// plausible matches a quantity with a sane number of digits. Kubernetes' parser would compute 1e-999999999 to the last
// digit.
var plausible = regexp.MustCompile(`^[+-]?[0-9.]{1,32}([eE][+-]?[0-9]{1,2}|[numkKMGTPE]?i?)$`)

// mismatch says why a JSON value does not fit a type, or returns "". It does not look into lists and maps.
func mismatch(value any, t reflect.Type) string {
	text, isText := value.(string)
	switch t {
	case reflect.TypeFor[resource.Quantity]():
		if text = fmt.Sprint(value); plausible.MatchString(text) {
			if _, err := resource.ParseQuantity(text); err == nil {
				return ""
			}
		}
		return fmt.Sprintf("%.40q is not a quantity such as 500m, 2, 64Mi or 1G", text)
	case reflect.TypeFor[metav1.Time]():
		if _, err := time.Parse(time.RFC3339, text); err != nil {
			return "want a time such as 2026-01-31T12:00:00Z"
		}
	case reflect.TypeFor[[]byte]():
		if _, err := base64.StdEncoding.DecodeString(text); err != nil || !isText {
			return "want text in base64; plain text belongs in a Secret's stringData or a ConfigMap's data"
		}
	case reflect.TypeFor[intstr.IntOrString]():
		if !isText {
			return wrongShape(value, reflect.TypeFor[int32]())
		}
	default:
		return wrongShape(value, t)
	}
	return ""
}

const (
	aText    = "text"
	aNumber  = "a number"
	aBoolean = "a boolean"
	aList    = "a list"
	aMap     = "a map"
)

func shape(t reflect.Type) string {
	switch k := t.Kind(); {
	case k == reflect.String && t != reflect.TypeFor[json.Number]():
		return aText
	case k == reflect.Bool:
		return aBoolean
	case k == reflect.Slice:
		return aList
	case k == reflect.Map, k == reflect.Struct:
		return aMap
	}
	return aNumber
}

func wrongShape(value any, t reflect.Type) string {
	want, got, advice := shape(t), shape(reflect.TypeOf(value)), ""
	switch {
	case want == got:
		if n, ok := value.(json.Number); ok {
			if _, err := strconv.ParseInt(n.String(), 10, t.Bits()); err != nil {
				return fmt.Sprintf("want a whole number of at most %d bits", t.Bits())
			}
		}
		return ""
	case want == aText:
		advice = ": put the value in quotes"
	case want == aList:
		advice = `: begin each item with "- "`
	case want == aNumber && got == aText:
		advice = ": write it without quotes or a unit"
	case want == aBoolean:
		advice = ": write true or false, without quotes"
	}
	return "want " + want + ", not " + got + advice
}
