package output

import (
	"reflect"
	"slices"
)

// Warnings returns the warnings that any format of the view has, possibly more than once.
func (v View) Warnings() []string {
	return slices.Concat(v.Summary.Warnings(), v.WarningFields(), warningsOf(v.Value))
}

// WarningFields returns the values of the fields that are labeled "warning".
func (v View) WarningFields() []string {
	var warnings []string
	for _, row := range v.Rows {
		if v.Header == nil && len(row) > 1 && row[0] == "warning" {
			warnings = append(warnings, row[1])
		}
	}
	return warnings
}

// Warnings returns the texts that were passed to Warn. s may be nil.
func (s *Summary) Warnings() []string {
	if s == nil {
		return nil
	}
	return s.warnings
}

// warningsOf returns the field Warnings of a result, if it has one.
func warningsOf(result any) []string {
	value := reflect.Indirect(reflect.ValueOf(result))
	if value.Kind() != reflect.Struct {
		return nil
	}
	declared, found := value.Type().FieldByName("Warnings")
	if !found {
		return nil
	}
	field, err := value.FieldByIndexErr(declared.Index)
	if err != nil { // it belongs to an embedded pointer that is nil
		return nil
	}
	warnings, _ := reflect.TypeAssert[[]string](field)
	return warnings
}
