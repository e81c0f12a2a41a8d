package acme

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/acme"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// route is one kind of resource.
type route struct {
	get    bool // asked for without a signature
	named  bool // something follows in the path
	leader bool // it can enter something into the log
	answer func(*call, context.Context, string) (Answer, error)
}

// methods returns the allowed HTTP methods. The directory and new-nonce also accept POST-as-GET
// (RFC 8555 section 6.3).
func (r route) methods() []string {
	switch {
	case !r.get:
		return []string{http.MethodPost}
	case r.named:
		return []string{http.MethodGet, http.MethodHead}
	}
	return []string{http.MethodGet, http.MethodHead, http.MethodPost}
}

var routes = map[string]route{
	"directory":    {get: true, answer: (*call).directory},
	"new-nonce":    {get: true, answer: (*call).nonce},
	"renewal-info": {get: true, named: true, answer: (*call).renewal},
	"new-account":  {leader: true, answer: (*call).newAccount},
	"account":      {leader: true, named: true, answer: (*call).account},
	"key-change":   {leader: true, answer: (*call).changeKey},
	"revoke-cert":  {leader: true, answer: (*call).revoke},
	"challenge":    {leader: true, named: true, answer: (*call).challenge},
	"new-order":    {answer: (*call).newOrder},
	"order":        {named: true, answer: (*call).order},
	"authz":        {named: true, answer: (*call).authorization},
	"cert":         {named: true, answer: (*call).certificate},
}

// Resources returns the names of the resources below /acme/ISSUER/.
func Resources() []string { return slices.Sorted(maps.Keys(routes)) }

func atLeader(path string) bool {
	parts := strings.SplitN(strings.TrimPrefix(path, Prefix), "/", 3)
	return len(parts) > 1 && routes[parts[1]].leader
}

// call is one request.
type call struct {
	*Handler
	*Request
	issuer string
	base   string // of all URLs of the issuer
}

func (c *call) message() acme.Message {
	return acme.Message{Issuer: c.issuer, URL: "https://" + c.Host + c.Path, Body: c.Body, Remote: c.Remote}
}

func date(i lifecycle.Instant) string { return time.UnixMilli(int64(i)).UTC().Format(time.RFC3339) }

func object(status int, v any) (Answer, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return Answer{}, fmt.Errorf("encode an answer: %w", err)
	}
	return Answer{Status: status, Body: body, Header: http.Header{"Content-Type": {"application/json"}}}, nil
}

func (c *call) directory(context.Context, string) (Answer, error) {
	offer, err := c.Service.Offer(c.issuer)
	if err != nil {
		return Answer{}, err
	}
	type meta struct {
		Terms    string            `json:"termsOfService,omitempty"`
		Bound    bool              `json:"externalAccountRequired"`
		Profiles map[string]string `json:"profiles"`
	}
	return object(http.StatusOK, struct {
		NewNonce    string `json:"newNonce"`
		NewAccount  string `json:"newAccount"`
		NewOrder    string `json:"newOrder"`
		KeyChange   string `json:"keyChange"`
		RevokeCert  string `json:"revokeCert"`
		RenewalInfo string `json:"renewalInfo"`
		Meta        meta   `json:"meta"`
	}{c.base + "/new-nonce", c.base + "/new-account", c.base + "/new-order", c.base + "/key-change", c.base + "/revoke-cert", c.base + "/renewal-info",
		meta{offer.Terms, offer.Bound, offer.Profiles}})
}

// nonce is in the header that every answer gets, unless this node cannot make one.
func (c *call) nonce(context.Context, string) (Answer, error) {
	if err := c.Service.Ready(); err != nil {
		return Answer{}, err
	}
	if c.Method == http.MethodHead {
		return Answer{Status: http.StatusOK}, nil
	}
	return Answer{Status: http.StatusNoContent}, nil
}

func (c *call) newAccount(ctx context.Context, _ string) (Answer, error) {
	a, err := c.Service.Open(ctx, c.message())
	if err != nil {
		return Answer{}, err
	}
	status := http.StatusOK
	if a.New {
		status = http.StatusCreated
	}
	return c.showAccount(status, a)
}

func (c *call) account(ctx context.Context, id string) (Answer, error) {
	if owner, ok := strings.CutSuffix(id, "/orders"); ok {
		return c.orders(ctx, owner)
	}
	a, err := c.Service.Account(ctx, c.message(), id)
	if err != nil {
		return Answer{}, err
	}
	return c.showAccount(http.StatusOK, a)
}

// orders serves the list that RFC 8555 section 7.1.2 requires. It has no entries, because an order
// exists only in its URL.
func (c *call) orders(ctx context.Context, account string) (Answer, error) {
	if err := c.Service.VerifyOwnerRead(ctx, c.message(), account); err != nil {
		return Answer{}, err
	}
	return object(http.StatusOK, map[string][]string{"orders": {}})
}

func (c *call) changeKey(ctx context.Context, _ string) (Answer, error) {
	a, err := c.Service.ChangeKey(ctx, c.message())
	if err != nil {
		return Answer{}, err
	}
	return c.showAccount(http.StatusOK, a)
}

func (c *call) showAccount(status int, a *acme.Account) (Answer, error) {
	url := "https://" + c.Host + acme.AccountPath(c.issuer, a.ID)
	w := struct {
		Status  string   `json:"status"`
		Contact []string `json:"contact,omitempty"`
		Orders  string   `json:"orders"`
	}{"valid", a.Contact, url + "/orders"}
	if a.Revoked {
		w.Status = "deactivated"
	}
	out, err := object(status, w)
	if err == nil {
		out.Header.Set("Location", url)
	}
	return out, err
}

func (c *call) newOrder(ctx context.Context, _ string) (Answer, error) {
	o, err := c.Service.NewOrder(ctx, c.message())
	return c.showOrder(http.StatusCreated, o, err)
}

// order answers /order/ORDER and /order/ORDER/finalize.
func (c *call) order(ctx context.Context, id string) (Answer, error) {
	if text, ok := strings.CutSuffix(id, "/finalize"); ok {
		o, err := c.Service.Finalize(ctx, c.message(), text)
		return c.showOrder(http.StatusOK, o, err)
	}
	o, err := c.Service.Order(ctx, c.message(), id)
	return c.showOrder(http.StatusOK, o, err)
}

func (c *call) showOrder(status int, o *acme.Order, err error) (Answer, error) {
	if err != nil {
		return Answer{}, err
	}
	url := c.base + "/order/" + o.ID
	w := struct {
		Status         string            `json:"status"`
		Expires        string            `json:"expires"`
		NotAfter       string            `json:"notAfter,omitempty"`
		Profile        string            `json:"profile"`
		Identifiers    []acme.Identifier `json:"identifiers"`
		Authorizations []string          `json:"authorizations"`
		Finalize       string            `json:"finalize"`
		Certificate    string            `json:"certificate,omitempty"`
		Replaces       string            `json:"replaces,omitempty"`
		Error          *problem          `json:"error,omitempty"`
	}{Status: o.Status, Expires: date(o.Ends), Profile: o.Profile, Identifiers: o.Names, Finalize: url + "/finalize", Replaces: o.Replaces}
	if o.NotAfter != 0 {
		w.NotAfter = date(o.NotAfter)
	}
	if o.Problem != nil {
		w.Error = document(o.Problem)
	}
	for _, a := range o.Authorizations {
		w.Authorizations = append(w.Authorizations, c.base+"/authz/"+a)
	}
	if o.Serial != "" {
		w.Certificate = c.base + "/cert/" + o.Serial
	}
	out, err := object(status, w)
	if err == nil {
		out.Header.Set("Location", url)
		if o.Status == "processing" {
			out.Header.Set("Retry-After", "1")
		}
	}
	return out, err
}

func (c *call) authorization(ctx context.Context, id string) (Answer, error) {
	a, err := c.Service.Authorization(ctx, c.message(), id)
	if err != nil {
		return Answer{}, err
	}
	challenges := []challenge{}
	for i := range a.Challenges {
		challenges = append(challenges, c.writeChallenge(a, &a.Challenges[i]))
	}
	return object(http.StatusOK, struct {
		Status     string          `json:"status"`
		Expires    string          `json:"expires"`
		Identifier acme.Identifier `json:"identifier"`
		Challenges []challenge     `json:"challenges"`
		Wildcard   bool            `json:"wildcard,omitempty"`
	}{a.Status, date(a.Ends), a.Name, challenges, a.Wildcard})
}

type challenge struct {
	Type      string   `json:"type"`
	URL       string   `json:"url"`
	Status    string   `json:"status"`
	Token     string   `json:"token"`
	Validated string   `json:"validated,omitempty"`
	Error     *problem `json:"error,omitempty"`
}

func (c *call) writeChallenge(a *acme.Authorization, ch *acme.Challenge) challenge {
	out := challenge{Type: ch.Type, URL: c.base + "/challenge/" + a.ID + "/" + ch.Type, Status: ch.Status, Token: ch.Token}
	if ch.Problem != nil {
		out.Error = document(ch.Problem)
	} else if ch.At != 0 {
		out.Validated = date(ch.At)
	}
	return out
}

func (c *call) challenge(ctx context.Context, id string) (Answer, error) {
	a, ch, err := c.Service.Prove(ctx, c.message(), id)
	if err != nil {
		return Answer{}, err
	}
	out, err := object(http.StatusOK, c.writeChallenge(a, ch))
	if err == nil {
		out.Header.Add("Link", "<"+c.base+"/authz/"+a.ID+`>;rel="up"`)
	}
	return out, err
}

func (c *call) certificate(ctx context.Context, serial string) (Answer, error) {
	ders, err := c.Service.Certificate(ctx, c.message(), serial)
	if err != nil {
		return Answer{}, err
	}
	a := Answer{Status: http.StatusOK, Header: http.Header{"Content-Type": {"application/pem-certificate-chain"}}}
	for _, der := range ders {
		a.Body = append(a.Body, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return a, nil
}

func (c *call) revoke(ctx context.Context, _ string) (Answer, error) {
	return Answer{Status: http.StatusOK}, c.Service.Revoke(ctx, c.message())
}

func (c *call) renewal(_ context.Context, id string) (Answer, error) {
	w, err := c.Service.Renewal(c.issuer, id)
	if err != nil {
		return Answer{}, err
	}
	type window struct {
		Start string `json:"start"`
		End   string `json:"end"`
	}
	a, err := object(http.StatusOK, struct {
		Window window `json:"suggestedWindow"`
	}{window{date(w.From), date(w.To)}})
	if err == nil {
		a.Header.Set("Retry-After", strconv.Itoa(int(w.Again/time.Second)))
	}
	return a, err
}
