package v1alpha1

import (
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

type openAPI struct {
	Type                        string
	Required                    []string
	Properties                  map[string]openAPI
	Items, AdditionalProperties *openAPI
}

// The API server drops fields that the schema lacks, and rejects objects without a required one.
func TestSchemaMatchesTypes(t *testing.T) {
	text, err := os.ReadFile("../../../../configs/kubernetes/chart/templates/migration.yaml")
	require.NoError(t, err)
	var crd struct {
		Spec struct {
			Versions []struct {
				Schema struct{ OpenAPIV3Schema openAPI }
			}
		}
	}
	require.NoError(t, yaml.Unmarshal(regexp.MustCompile(`\{\{.*\}\}`).ReplaceAll(text, nil), &crd))
	root := crd.Spec.Versions[0].Schema.OpenAPIV3Schema
	compare(t, "spec", reflect.TypeFor[MigrationSpec](), root.Properties["spec"])
	compare(t, "status", reflect.TypeFor[MigrationStatus](), root.Properties["status"])
}

func compare(t *testing.T, path string, typ reflect.Type, s openAPI) {
	switch kind := typ.Kind(); {
	case kind == reflect.Pointer:
		compare(t, path, typ.Elem(), s)
	case kind == reflect.String, typ == reflect.TypeFor[metav1.Time](), typ == reflect.TypeFor[metav1.Duration]():
		require.Equal(t, "string", s.Type, path)
	case kind == reflect.Bool:
		require.Equal(t, "boolean", s.Type, path)
	case kind == reflect.Slice:
		require.NotNil(t, s.Items, path)
		compare(t, path+"[]", typ.Elem(), *s.Items)
	case kind == reflect.Map:
		require.NotNil(t, s.AdditionalProperties, path)
		compare(t, path+"[]", typ.Elem(), *s.AdditionalProperties)
	case kind == reflect.Struct:
		require.Len(t, s.Properties, typ.NumField(), path)
		var required []string
		for field := range typ.Fields() {
			name, _, optional := strings.Cut(field.Tag.Get("json"), ",")
			if !optional {
				required = append(required, name)
			}
			compare(t, path+"."+name, field.Type, s.Properties[name])
		}
		require.Subset(t, required, s.Required, path)
	default:
		require.Equal(t, "integer", s.Type, path)
	}
}

func TestDeepCopySharesNothing(t *testing.T) {
	var list MigrationList
	fill(reflect.ValueOf(&list).Elem())
	copied := list.DeepCopyObject()
	require.Equal(t, &list, copied)
	requireApart(t, "list", reflect.ValueOf(list), reflect.ValueOf(copied).Elem())
}

// fill gives every pointer, slice and map an element, and every string a value.
func fill(v reflect.Value) {
	if !v.CanSet() {
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{"k": "v"}))
	case reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i))
		}
	}
}

func requireApart(t *testing.T, path string, a, b reflect.Value) {
	switch a.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		if a.IsNil() {
			return
		}
		require.NotEqual(t, a.Pointer(), b.Pointer(), path)
		if a.Kind() == reflect.Pointer {
			requireApart(t, path, a.Elem(), b.Elem())
		} else if a.Kind() == reflect.Slice {
			requireApart(t, path, a.Index(0), b.Index(0))
		}
	case reflect.Struct:
		for i := range a.NumField() {
			requireApart(t, path+"."+a.Type().Field(i).Name, a.Field(i), b.Field(i))
		}
	}
}
