package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/transport/wire"
)

type object = map[string]any

func init() {
	declare(reading[nothing]("openapi", wire.PathOpenAPI, "This description", (*call).openAPI).ofKindOpen().sends(wire.TypeJSON))
}

// openAPI returns the description. It names the address at which it was requested as the
// server.
func (c *call) openAPI() (any, error) {
	at := "/"
	if hostAndPort.MatchString(c.r.Host) {
		at = "https://" + c.r.Host
	}
	return served(c.describes, at)
}

// served adds the address of the server to a description.
func served(describes func() ([]byte, error), at string) (any, error) {
	b, err := describes()
	if err != nil {
		return nil, err
	}
	servers, err := json.Marshal([]object{{"url": at, "description": "any node of the cluster does"}})
	if err != nil {
		return nil, fmt.Errorf("encode the servers: %w", err)
	}
	return raw{body: slices.Concat([]byte(`{"servers": `), servers, []byte(",\n")), tail: b[1:]}, nil
}

var hostAndPort = regexp.MustCompile(`^([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:\d{1,5})?$`)

// describe converts the route table to OpenAPI 3.1, with schemas of the wire types.
func describe(list []*route) object {
	d := &describer{schemas: object{}, answers: map[string]bool{}}
	answers := map[*route]object{}
	for _, r := range list { // first, because schemas of requests differ from those of answers
		answers[r] = d.answer(r)
	}
	d.schema(of[wire.Error]())
	d.asking = true
	paths := object{}
	for _, r := range list {
		p, ok := paths[r.pattern].(object)
		if !ok {
			p = object{}
			paths[r.pattern] = p
		}
		p[strings.ToLower(r.method)] = d.operation(r, answers[r])
	}
	return object{
		"openapi": "3.1.0",
		"info": object{"title": "Chancery", "version": "1", "license": object{"name": "see LICENSE", "url": "https://github.com/chancery-project/chancery/blob/main/LICENSE"},
			"description": "Distributed authority for signing keys. Answers may have more fields in later versions; requests with unknown fields are refused. " +
				"Omit an optional field or parameter that has no value: an empty string is refused wherever the default could do more than intended."},
		"paths": paths,
		"components": object{"schemas": d.schemas, "responses": refusals(), "headers": headers, "securitySchemes": object{
			"token":       object{"type": "http", "scheme": "bearer", "description": "A token begins with " + wire.TokenPrefix + ": chancery token create, or chancery login"},
			"certificate": object{"type": "mutualTLS", "description": "A client certificate whose key belongs to a principal"}}},
		"security": []object{{"token": []string{}}, {"certificate": []string{}}},
	}
}

func (d *describer) operation(r *route, answer object) object {
	noun, _, _ := strings.Cut(r.name, ".")
	op := object{"operationId": r.name, "summary": r.summary, "tags": []string{noun}}
	responses := object{"200": answer, "default": object{"description": "refused", "content": object{wire.TypeJSON: object{"schema": reference("schemas", "Error")}}}}
	for status := range refusals() {
		if code, _ := strconv.Atoi(status); r.mayRefuseWith(code) {
			responses[status] = reference("responses", status)
		}
	}
	if r.upgrades {
		delete(responses, "200")
		responses["101"] = object{"description": "the connection now carries " + wire.TunnelProtocol}
	}
	var params []object
	for _, hole := range inPath.FindAllStringSubmatch(r.pattern, -1) {
		params = append(params, parameter("path", hole[1], true, object{"type": "string", "minLength": 1}))
	}
	for _, q := range r.query {
		params = append(params, parameter("query", q, false, r.querySchema(q)))
	}
	switch r.kind {
	case change:
		responses["202"] = answer
		responses["307"] = object{"description": "the leader decides, and a client certificate cannot be carried to it: ask there", "headers": object{"Location": object{"schema": object{"type": "string", "format": "uri"}}}}
		params = append(params, parameter("header", wire.HeaderRequestID, false, object{"type": "string", "format": "uuid", "description": "UUIDv7: a request that is repeated with it happens once"}))
		params = append(params, parameter("header", wire.HeaderSignature, false, object{"type": "string", "description": "The caller's signature, for a change that requires one"}))
		params = append(params, parameter("header", wire.HeaderNewKey, false, object{"type": "string", "description": "The Ed25519 public key for the token or enrollment that the change creates, as in authorized_keys"}))
		params = append(params, parameter("header", wire.HeaderRead, false, object{"type": "string", "description": "The digest of the values from which the Go SDK built the change"}))
		params = append(params, parameter("header", wire.HeaderFormat, false, object{"type": "integer", "description": "The newest state format whose fields the client knows; it cannot replace an object in which a newer field is set"}))
	case read:
		if r.levels != nil {
			responses["202"] = answer // the level was not reached in time
		}
		for name, s := range freshness {
			params = append(params, parameter("header", name, false, s))
		}
		slices.SortFunc(params, func(a, b object) int {
			return strings.Compare(a["in"].(string)+a["name"].(string), b["in"].(string)+b["name"].(string))
		})
	case probe:
		responses["503"] = answer
		op["security"] = []object{}
	case open, entry:
		op["security"] = []object{}
	}
	if r.in != nil && r.kind != read && r.kind != change {
		params = append(params, parameter("header", wire.HeaderRequestID, false, object{"type": "string", "format": "uuid", "description": "UUIDv7: what records name the request by"}))
		params = append(params, parameter("header", wire.HeaderTimeoutMS, false, object{"type": "integer", "description": "how long the caller waits; the node rejects a request that would take longer"}))
	}
	if r.anybody {
		op["security"] = []object{}
	}
	if r.ifMatch {
		params = append(params, parameter("header", "If-Match", true, object{"type": "string", "description": "the ETag of what is replaced", "examples": []string{wire.ETag(7)}}))
	}
	if r.upload != nil {
		params = append(params, r.upload.parameters()...)
	}
	if params != nil {
		op["parameters"] = params
	}
	if r.in != nil {
		schema := d.schema(r.in)
		named := d.schemas[strings.TrimPrefix(schema["$ref"].(string), schemasAt)].(object)
		content, limit := object{wire.TypeJSON: object{"schema": schema}}, "at most "+strconv.FormatInt(r.limit, 10)+" bytes"
		if r.upload != nil {
			content[wire.TypeBinary] = object{"schema": object{"type": "string", "format": "binary"}}
			limit += fmt.Sprintf(", or an upload: the message itself as %s, at most %d bytes for ML-DSA", wire.TypeBinary, wire.MaxUploadBytes)
		}
		op["requestBody"] = object{"content": content, "required": named["required"] != nil, "description": limit}
	}
	op["responses"] = responses
	return op
}

// parameters describes what an upload sends instead of the fields of a JSON request.
func (u *upload) parameters() []object {
	params := []object{
		parameter("query", queryFormat, false, object{"type": "string", "enum": []string{wire.FormatDER, wire.FormatRaw}, "description": "uploads only: the encoding of the signature"}),
		parameter("query", wire.QueryKID, false, object{"type": "string", "description": "uploads only: the required key pair"}),
	}
	if u.hasSignature {
		params = append(params, parameter("header", wire.HeaderMessageSignature, false, object{"type": "string", "description": "uploads only: the signature in base64"}))
	}
	return params
}

var inPath = regexp.MustCompile(`\{(\w+)\}`)

const schemasAt = "#/components/schemas/"

func reference(kind, name string) object { return object{"$ref": "#/components/" + kind + "/" + name} }

// answer describes a successful answer.
func (d *describer) answer(r *route) object {
	content := object{}
	for _, media := range r.more {
		content[media] = object{"schema": object{"type": "string"}}
	}
	switch {
	case r.media == wire.TypeJWKS:
		content[r.media] = object{"schema": d.schema(of[keySet]())}
	case r.media == wire.TypeJSON:
		content[r.media] = object{"schema": object{"type": "object"}}
	case slices.Contains(binaryMedia, r.media):
		content[r.media] = object{"schema": object{"type": "string", "format": "binary"}}
	case r.media != "":
		content[r.media] = object{"schema": object{"type": "string"}}
	case r.other != nil:
		content[wire.TypeJSON] = object{"schema": d.either(r.out, r.other)}
	default:
		content[wire.TypeJSON] = object{"schema": d.schema(r.out)}
	}
	with := object{}
	for name := range headers {
		if name != "Retry-After" && name != wire.HeaderSigners && name != wire.HeaderConnected && name != "WWW-Authenticate" {
			with[name] = reference("headers", name)
		}
	}
	return object{"description": "done", "content": content, "headers": with}
}

var binaryMedia = []string{wire.TypeBinary, wire.TypeCertificate, wire.TypeCRL, wire.TypeOCSPResponse}

// either describes an answer that has one of two types. The properties of the first are
// repeated beside the choice, for tools that do not read it.
func (d *describer) either(a, b reflect.Type) object {
	first := d.schema(a)
	s := object{"type": "object", "oneOf": []object{first, d.schema(b)}}
	s["properties"] = d.schemas[strings.TrimPrefix(first["$ref"].(string), schemasAt)].(object)["properties"]
	return s
}

func parameter(in, name string, required bool, schema object) object {
	p := described(schema)
	p["in"], p["name"], p["required"] = in, name, required
	return p
}

// described returns an object with a schema, and with the description that stood in the schema.
func described(schema object) object {
	out := object{"schema": schema}
	if said, ok := schema["description"]; ok {
		delete(schema, "description")
		out["description"] = said
	}
	return out
}

// querySchema describes a query parameter.
func (r *route) querySchema(name string) object {
	switch name {
	case wire.QueryWait:
		if r.levels == nil {
			return object{"type": "string", "description": "how long to wait for something new, such as 30s"}
		}
		s := object{"type": "string", "enum": r.levels, "description": "the level to hold the request for"}
		if r.level != "" {
			s["default"] = r.level
		}
		return s
	case wire.QueryPlan:
		return object{"type": "boolean", "default": false, "description": "change nothing, and say what would happen"}
	case wire.QueryLimit:
		return object{"type": "integer", "minimum": 1, "maximum": wire.MaxListLimit, "description": "items of a page"}
	case wire.QueryCursor:
		return object{"type": "string", "description": "next of the page before"}
	case wire.QueryWithin:
		return object{"type": "string", "description": "how long to hold the request for the level", "examples": []string{"30s"}}
	case wire.QueryVersion, wire.QueryLeaf, wire.QueryOldSize, wire.QuerySize:
		return object{"type": "integer", "format": "int64", "minimum": 0}
	case wire.QuerySince, wire.QueryUntil, wire.QueryExpires:
		return object{"type": "string", "format": "date-time"}
	case wire.QueryRequest:
		return object{"type": "string", "format": "uuid"}
	case wire.QueryPart:
		return object{"type": "boolean", "description": "the change's proposal is for a change set; in a list, include the parts of change sets"}
	case wire.QueryBreak:
		return object{"type": "string", "description": "why the change must not wait for the approvals it needs"}
	case wire.QuerySelector:
		return object{"type": "string", "description": "labels", "examples": []string{"team=rel,tier!=dev"}}
	}
	return object{"type": "string"}
}

// freshness are the headers with which a read asks for a consistency level.
var freshness = map[string]object{
	wire.HeaderConsistency: {"type": "string", "pattern": "^(stale|bounded|bounded=.+|linearizable)$", "default": wire.Bounded, "description": "how old the state may be"},
	wire.HeaderMinIndex:    {"type": "integer", "format": "int64", "minimum": 0, "description": "do not answer from an older state"},
	wire.HeaderMinEpoch:    {"type": "integer", "format": "int64", "minimum": 0, "description": "the epoch of " + wire.HeaderMinIndex},
}

// headers are the headers of answers.
var headers = func() object {
	out := object{}
	for name, s := range map[string]object{
		wire.HeaderNode:      {"type": "string", "description": "the node that answered"},
		wire.HeaderIndex:     {"type": "integer", "format": "int64", "description": "of the state that the answer comes from"},
		wire.HeaderEpoch:     {"type": "integer", "format": "int64", "description": "the epoch of " + wire.HeaderIndex},
		wire.HeaderFormer:    {"type": "string", "description": "after a recovery: the epoch before and its last entry that is still valid, like 1-1200"},
		wire.HeaderAsOf:      {"type": "string", "format": "date-time", "description": "the state was certainly the newest then"},
		wire.HeaderFreshness: {"type": "string", "enum": []string{wire.Stale, wire.Bounded, wire.Linearizable}},
		wire.HeaderRequestID: {"type": "string", "format": "uuid"},
		wire.HeaderReplayed:  {"type": "string", "enum": []string{"true"}, "description": "the outcome of an earlier request with the same id"},
		wire.HeaderMembers:   {"type": "string", "description": "changes when the members' addresses or CAs change"},
		wire.HeaderSigners:   {"type": "string", "description": "with instance_not_here or keystore_unavailable: the API addresses of nodes that can sign, separated by commas"},
		wire.HeaderConnected: {"type": "string", "description": "from a node that is cut off from the leader: the API addresses of nodes that are not, separated by commas"},
		"ETag":               {"type": "string", "description": "the revision, for If-Match"},
		"Retry-After":        {"type": "integer", "description": "seconds"},
		"WWW-Authenticate":   {"type": "string"},
	} {
		out[name] = described(s)
	}
	return out
}()

// refusals describes the errors by HTTP status, each with its codes.
func refusals() object {
	codes, said := map[int][]string{}, map[int][]string{}
	for _, c := range wire.Codes {
		codes[c.Status] = append(codes[c.Status], string(c.Code))
		said[c.Status] = append(said[c.Status], fmt.Sprintf("- `%s`: %s", c.Code, c.Meaning))
	}
	out := object{}
	for status, list := range codes {
		r := object{"description": http.StatusText(status) + "\n\n" + strings.Join(said[status], "\n"),
			"content": object{wire.TypeJSON: object{"schema": object{"allOf": []object{reference("schemas", "Error"), {"type": "object", "properties": object{"code": object{"enum": list}}}}}}}}
		switch status {
		case http.StatusUnauthorized:
			r["headers"] = object{"WWW-Authenticate": reference("headers", "WWW-Authenticate")}
		case http.StatusServiceUnavailable, http.StatusTooManyRequests:
			r["headers"] = object{"Retry-After": reference("headers", "Retry-After")}
		}
		out[strconv.Itoa(status)] = r
	}
	return out
}

// mayRefuseWith reports whether a route can return an error with this status.
func (r *route) mayRefuseWith(status int) bool {
	if r.anybody && (status == http.StatusUnauthorized || status == http.StatusUnprocessableEntity) {
		return false
	}
	if r.kind == probe {
		return status == http.StatusBadRequest || status == http.StatusTooManyRequests || status == http.StatusRequestHeaderFieldsTooLarge
	}
	switch status {
	case http.StatusMethodNotAllowed:
		return false // only another method of this path returns it
	case http.StatusUnauthorized, http.StatusForbidden:
		return r.kind != open || r.in != nil
	case http.StatusNotFound, http.StatusNotImplemented, http.StatusUnprocessableEntity:
		return r.kind != open || r.in != nil
	case http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType, http.StatusRequestTimeout:
		return r.in != nil
	case http.StatusPreconditionRequired:
		return r.ifMatch
	case http.StatusConflict:
		return r.kind == change || r.in != nil
	case http.StatusPreconditionFailed:
		return r.kind != open && r.kind != entry
	}
	return true
}
