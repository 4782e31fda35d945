package main

import (
	"encoding/json"
	"log"
	"net/netip"
	"reflect"
	"time"
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

// samples are the values of the types that fill does not look into.
var samples = []any{
	noon, json.RawMessage(`{"a":1}`), netip.MustParseAddr("10.88.0.2"), netip.MustParseAddrPort("10.77.1.1:7400"),
	netip.MustParsePrefix("10.88.0.0/16"), map[string]string{"key": "value"},
}

// fill gives every field of v a value. A string gets the name of its field.
func fill(v reflect.Value, name string) {
	for _, sample := range samples {
		if reflect.TypeOf(sample) == v.Type() {
			v.Set(reflect.ValueOf(sample))
			return
		}
	}
	switch {
	case v.Type().Name() == "FeatureLevel": // by name, because the first release lacks the type
		v.SetUint(1)
	case v.CanInt():
		v.SetInt(7)
	case v.CanUint():
		v.SetUint(7)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString(name)
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), name)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), name)
	case v.Kind() == reflect.Map:
		element := reflect.New(v.Type().Elem()).Elem()
		fill(element, name)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("key"), element)
	default:
		for i := range v.NumField() {
			fill(v.Field(i), v.Type().Field(i).Name)
		}
	}
}
