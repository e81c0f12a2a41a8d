package authority

import (
	"bytes"
	"reflect"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// An addedField is a field that older clients omit when they replace its object.
type addedField struct {
	path  string // JSON names, joined by dots
	since uint64 // the format that added it

	// retain allows copying the stored value into a request. It requires a top-level field that cannot
	// grant anything in combination with the request's other changes.
	retain bool
}

// The fields that were added after the first release, oldest first. TestAddedFieldsAreDeclared fails
// if one is missing.
var (
	addedSettings = []addedField{
		{"public_urls", command.Format4, true},
		{"console_url", command.Format4, true},
		{"backup", command.Format4, true},
		{"timing", command.Format4, true},
		{"leader_regions", command.Format4, true},
		{"region_urls", command.Format4, true},
		{"audit_retention", command.Format5, true},
		{"certificate_retention", command.Format5, true},
		{"signed_changes", command.Format5, true},
		{"tls_issuer", command.Format6, true},
		{"tls_names", command.Format6, true},
		{"vault_mounts", command.Format7, true},
		{"webhooks.format", command.Format8, false},
		{"webhooks.owners", command.Format8, false},
		{"webhooks.notice", command.Format8, false},
	}
	addedPolicyFields = []addedField{
		{"require", command.Format4, true},
		{"after_recovery", command.Format4, true},
		{"hashes", command.Format5, true},
		{"erase_superseded", command.Format8, true},
	}
	addedConsumerFields = []addedField{
		{"ephemeral", command.Format7, true},
		{"test_identity", command.Format9, true}, // UpdateConsumer refuses the changes that would grant more
		{"clients_only", command.Format9, true},
		{"no_probe", command.Format9, true},
	}
	addedProfileFields = []addedField{
		{"names.logins", command.Format4, false},
		{"names.subject", command.Format5, false},
		{"names.upns", command.Format5, false},
		{"names.policies", command.Format5, false},
		{"names.extensions", command.Format5, false},
		{"store", command.Format5, false},
		{"subject", command.Format5, false},
		{"uris", command.Format5, false},
		{"upns", command.Format5, false},
		{"policies", command.Format5, false},
		{"extensions", command.Format5, false},
		{"ca", command.Format5, false},
		{"critical_options", command.Format5, true},
		{"ca.requesters", command.Format6, false},
		{"max_key_lifetime", command.Format6, true},
	}
)

// retainAddedFields copies the fields that the client may not know from stored to next, which replaces
// it. Where it cannot, it refuses a client that certainly does not know the field, and warns any other.
//
// Unversioned SDKs also omit a field to remove it, and that must keep working. removable is the newest
// format whose fields they remove in a request that an older release could have sent too.
func retainAddedFields[T any](v *state.View, req Request, added []addedField, removable uint64, stored T, next *T) (warnings []string, err error) {
	signs := req.Signature != nil || req.OffersSignature || !req.DryRun && v.Cluster().Settings.RequiresSignatures()
	known, certain := req.knownFormat(signs)
	from, to := reflect.ValueOf(stored), reflect.ValueOf(next).Elem()
	var omitted []addedField
	for _, f := range added {
		if sent := hasField(to, f.path); sent && !certain {
			known = max(known, f.since)
		} else if !sent && hasField(from, f.path) {
			omitted = append(omitted, f)
		}
	}
	omitted = slices.DeleteFunc(omitted, func(f addedField) bool { return f.since <= known })
	if len(omitted) == 0 {
		return nil, nil
	}
	if !certain && !signs {
		known = max(known, removable)
	}
	for _, f := range omitted {
		switch {
		case (certain || f.since > command.Format6) && (signs || !f.retain): // format 6 has the last unversioned SDK
			return nil, Refuse(state.Invalid, upgradeClient, "the request would remove %s, which this client does not know", f.path)
		case f.retain && f.since > known:
			fieldByJSONName(to, f.path).Set(fieldByJSONName(from, f.path))
			warnings = append(warnings, f.path+" is unchanged, because this client may not know it: to remove it, "+upgradeClient)
		default:
			warnings = append(warnings, "this change removes "+f.path+": if you did not intend that, "+upgradeClient+", and set it again")
		}
	}
	return warnings, nil
}

const upgradeClient = "upgrade the CLI or SDK"

// knownFormat returns the newest format whose fields the client knows. Unless certain is true, it is
// only a lower bound. signs is whether the client has signed the change, or will have to.
func (r Request) knownFormat(signs bool) (format uint64, certain bool) {
	switch {
	case r.ClientFormat != 0:
		return r.ClientFormat, true
	case !r.UnversionedSDK:
		return command.MaxFormat, true
	case r.fromFormat5Apply():
		return command.Format5, true
	case r.Read != "":
		return command.Format6, true
	case r.Signature != nil:
		// The client has decoded the plan, which contained the retained fields. One that does not know
		// them fails before it signs.
		return command.Format6, true
	case signs:
		return command.Format5, false
	}
	return 0, false
}

// visibleBase returns the values that a command replaces, without the fields of a consumer or an issuer
// that the client cannot have read.
func (r Request) visibleBase(v *state.View, body command.Body) []byte {
	if known, _ := r.knownFormat(false); known >= command.Format9 {
		return v.ReplacedBy(body)
	}
	switch c := body.(type) {
	case *command.UpdateConsumer:
		stored := command.ConsumerRecordOf(v.Consumer(c.Consumer.Name))
		stored.TestIdentity, stored.ClientsOnly, stored.NoProbe = nil, false, false
		return command.Marshal(&stored)
	case *command.SetIssuer:
		if is := v.Issuer(c.Issuer); is != nil {
			stored := command.SetIssuer{Issuer: is.Name, Terms: is.IssuerTerms}
			stored.Terms.Subject = nil
			return command.Marshal(&stored)
		}
	}
	return v.ReplacedBy(body)
}

// unknownStoredField returns a field that the client cannot have read, and that is set in the object
// that body replaces. It returns "" if there is none.
func (r Request) unknownStoredField(v *state.View, body command.Body) string {
	var stored reflect.Value
	var added []addedField
	switch c := body.(type) {
	case *command.SetPolicy:
		stored = reflect.ValueOf(v.Key(c.Key).Policy)
		added = addedPolicyFields
	case *command.SetSettings:
		stored = reflect.ValueOf(v.Cluster().Settings)
		added = addedSettings
	}
	known, _ := r.knownFormat(false)
	for _, f := range added {
		if f.since > known && hasField(stored, f.path) {
			return f.path
		}
	}
	return ""
}

// hasField reports whether the field at path is set in v or, if v is a list, in one of its items. An
// empty list counts as set, because a client that sends one knows the field.
func hasField(v reflect.Value, path string) bool {
	switch {
	case path == "", v.IsZero():
		return !v.IsZero()
	case v.Kind() == reflect.Slice:
		for _, item := range v.Seq2() {
			if hasField(item, path) {
				return true
			}
		}
		return false
	}
	name, rest, _ := strings.Cut(path, ".")
	return hasField(fieldByJSONName(reflect.Indirect(v), name), rest)
}

// fieldByJSONName returns the zero Value if the struct v has no such field.
func fieldByJSONName(v reflect.Value, name string) reflect.Value {
	for field, value := range v.Fields() {
		if jsonName(field) == name {
			return value
		}
	}
	return reflect.Value{}
}

func jsonName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

// fromFormat5Apply reports whether the request comes from the apply command of the format 5 release.
// Every apply marks its comment, and later ones also set Read.
func (r Request) fromFormat5Apply() bool {
	return r.UnversionedSDK && r.Read == "" && strings.Contains(r.Comment, "(chancery apply: ")
}

// retainProfileFields copies into c, the command for the requested settings, what an older client
// would drop from the stored profile. It returns a warning whenever it changes c.
func retainProfileFields(v *state.View, req Request, requested lifecycle.ProfileTerms, c *command.SetProfile) ([]string, error) {
	old := v.Profile(c.Name)
	if old == nil {
		return nil, nil
	}
	planned := c.Terms
	warnings, err := retainAddedFields(v, req, addedProfileFields, command.Format6, old.ProfileTerms, &c.Terms)
	if err != nil {
		return nil, err
	}
	if err := pki.CheckProfile(new(compose.ExplicitProfile(c.Terms))); err != nil {
		if _, certain := req.knownFormat(false); certain {
			return nil, Refuse(state.Invalid, upgradeClient, "the request conflicts with a stored field that this client does not know: %v", err)
		}
		c.Terms, warnings = planned, nil // the requested change requires the removal
	}
	if compose.AllowsAnyPurpose(&old.ProfileTerms) && len(requested.ExtendedUsage) == 0 && len(c.Terms.ExtendedUsage) > 0 {
		warning, err := retainAnyPurpose(req, old.ProfileTerms, requested.Names, c)
		if err != nil {
			return nil, err
		}
		warnings = append(warnings, warning)
	}
	return warnings, nil
}

// retainAnyPurpose handles a request that omits extended_usage for a stored profile that allows any
// purpose. Before format 6, the omission meant any purpose, so a client that resends an unchanged
// profile must not narrow it. c is the planned command, and rules are spelled as in the request.
func retainAnyPurpose(req Request, stored lifecycle.ProfileTerms, rules []lifecycle.NameRule, c *command.SetProfile) (warning string, err error) {
	narrowed := stored
	narrowed.ExtendedUsage = c.Terms.ExtendedUsage
	pki.Complete(c.Name, &narrowed)
	unchanged := sameEncoding(narrowed, c.Terms) && slices.Equal(pki.DormantPatterns(stored.Names), pki.DormantPatterns(rules))
	switch {
	case req.ClientFormat >= command.Format6, req.Read != "": // the client knows the current default
	case unchanged && (req.Signature == nil || req.fromFormat5Apply()): // later clients sign the default purposes
		c.Terms = stored // normalizing them would enable dormant patterns
		return "profile " + c.Name + " is unchanged, and still allows any purpose: to restrict it, set extended_usage", nil
	case req.fromFormat5Apply():
		return "", Refuse(state.Invalid, `list the purposes, such as ["serverAuth"], or upgrade the CLI and write ["`+compose.AnyPurpose+`"]`,
			"the stored profile %s allows any purpose, and the request omits extended_usage", c.Name)
	}
	return "extended_usage is omitted, so profile " + c.Name + " no longer allows any purpose, only " + strings.Join(c.Terms.ExtendedUsage, " and "), nil
}

func sameEncoding[T any](a, b T) bool { return bytes.Equal(command.Marshal(a), command.Marshal(b)) }
