package client

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"unicode/utf8"
)

// encode encodes the body of a request. It refuses text that is not UTF-8: encoding/json
// would silently replace such bytes by U+FFFD, and the cluster would store or sign another
// text than the caller's.
func encode(body any) ([]byte, error) {
	b, err := json.Marshal(body)
	if err != nil {
		return nil, fmt.Errorf("encode the request: %w", err)
	}
	// Go 1.26 escapes the replacement character, and Go 1.27 does not.
	if bytes.Contains(b, []byte(`\ufffd`)) || bytes.ContainsRune(b, utf8.RuneError) {
		if field := notUTF8(reflect.ValueOf(body), ""); field != "" {
			return nil, fmt.Errorf("encode the request: %s is not UTF-8", field)
		}
	}
	return b, nil
}

// notUTF8 returns the name of the first text in v that is not UTF-8, "" if there is none.
func notUTF8(v reflect.Value, name string) string {
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return name
		}
	case reflect.Pointer, reflect.Interface:
		return notUTF8(v.Elem(), name)
	case reflect.Struct:
		for i := range v.NumField() {
			if field := notUTF8(v.Field(i), v.Type().Field(i).Name); field != "" {
				return field
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			if field := notUTF8(v.Index(i), name); field != "" {
				return field
			}
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			if field := notUTF8(key, name) + notUTF8(v.MapIndex(key), name); field != "" {
				return name
			}
		}
	}
	return ""
}
