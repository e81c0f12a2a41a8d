package consumercmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/consumerrule"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport/wire"
)

// registerWithJWT registers or updates a consumer, and then replaces its JWT rules. It creates no
// enrolment token.
func registerWithJWT(s *cmdutil.Session, r wire.RegisterConsumer) error {
	rules, err := parseJWTFlags(s)
	if err != nil {
		return err
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	stored, err := checkRules(s, c, r.Name, rules)
	if err != nil {
		return err
	}
	// A new registration needs approval only for a test identity. Otherwise --wait and --break-glass apply
	// only to its rules.
	var opts []client.Option
	var level string
	if s.Bool("replace") || s.IsSet("probe-as") {
		level = s.String("wait")
		opts = operation.WaitOptions(s, level)
	} else if s.Bool("plan") {
		opts = append(opts, client.Plan())
	}
	r.NoToken = !s.Bool("replace")
	reg, err := register(s, c, &r, s.Bool("replace"), opts)
	if err != nil {
		return err
	}
	var texts []string
	for _, rule := range rules {
		texts = append(texts, rule.Rule())
	}
	if reg.Plan {
		reg.Effects = append(reg.Effects, fmt.Sprintf("the JWT rules of %s would be '%s'; a new rule needs approval if the cluster has approval rules", r.Name, strings.Join(texts, "', '")))
		return operation.Finish(s, &reg.Operation, nil, "")
	}
	if err := operation.FinishWith(s, func(*wire.Operation) error { return nil }, &reg.Operation, nil, level); err != nil {
		s.Notef("the JWT rules are unchanged: when the change is complete, run this command again with --replace")
		return err
	}
	err = setRules(s, c, texts, stored, reg.Warnings)
	if err != nil && cmdutil.DescribeError(err).Exit != cmdutil.ExitPending {
		s.Notef("%s is registered, but may lack its JWT rules: run this command again with --replace", r.Name)
	}
	return err
}

func parseJWTFlags(s *cmdutil.Session) (rules []lifecycle.Identity, err error) {
	if s.IsSet("out") || s.Bool("again") {
		return nil, cmdutil.Usagef("--jwt cannot be used with --out or --again, because it replaces the enrolment token")
	}
	if s.RequestID() != "" {
		return nil, cmdutil.Usagef("--jwt does not support a request ID: to continue an interrupted command, run it again with --replace")
	}
	for _, text := range s.StringSlice("jwt") {
		rule, err := lifecycle.ParseRule(text)
		if err != nil {
			return nil, cmdutil.Usagef("--jwt: %v", err)
		}
		rules = append(rules, rule)
	}
	return rules, nil
}

// checkRules fails if the cluster would refuse the rules. It returns the consumer's principal, or zero.
func checkRules(s *cmdutil.Session, c *client.Client, name string, rules []lifecycle.Identity) (own wire.Principal, err error) {
	decision, err := c.CanI(s.Ctx, wire.CanI{Verb: string(permission.PrincipalEdit)}, client.Consistency(wire.Linearizable))
	if err != nil {
		return own, err
	}
	if !decision.Allowed {
		return own, wire.Errorf(wire.Denied, "--jwt requires the permission %s: %s", permission.PrincipalEdit, decision.Why).WithHint("ask an admin of all keys")
	}
	others, err := livePrincipals(s, c)
	if err != nil {
		return own, err
	}
	if i := slices.IndexFunc(others, func(p wire.Principal) bool { return p.Name == name }); i >= 0 {
		own = others[i]
		others = slices.Delete(others, i, i+1)
	}
	for _, rule := range rules {
		if slices.Contains(consumerrule.Of(&own), rule.Rule()) {
			continue
		}
		if err := checkNewRule(s, c, rule, others); err != nil {
			return own, err
		}
	}
	return own, nil
}

func checkNewRule(s *cmdutil.Session, c *client.Client, rule lifecycle.Identity, others []wire.Principal) error {
	provider, err := c.IDP(s.Ctx, rule.IDP)
	if err != nil {
		return err
	}
	problems := []error{rule.CheckTenant(provider.Issuer)}
	if rule.Extended {
		problems = append(problems, rule.CheckTypos())
	}
	for _, p := range others {
		problems = append(problems, consumerrule.CheckOverlap(provider.Issuer, rule, p.Name, consumerrule.Of(&p)))
	}
	if err := cmp.Or(problems...); err != nil {
		return wire.Errorf(wire.Invalid, "%v", err)
	}
	return nil
}

func livePrincipals(s *cmdutil.Session, c *client.Client) (all []wire.Principal, _ error) {
	for cursor := ""; ; {
		page, err := c.Principals(s.Ctx, client.Page(wire.MaxListLimit, cursor))
		if err != nil {
			return nil, err
		}
		all = append(all, page.Items...)
		if cursor = string(page.Next); cursor == "" {
			return slices.DeleteFunc(all, func(p wire.Principal) bool { return p.RevokedAt != 0 }), nil
		}
	}
}

// setRules replaces the rules of a consumer whose registration is complete.
func setRules(s *cmdutil.Session, c *client.Client, rules []string, stored wire.Principal, warnings []string) error {
	now, err := c.Consumer(s.Ctx, s.Arg(0))
	if err != nil {
		return err
	}
	var r wire.RegisterConsumer
	keepRegistered(&r, now)
	request, basedOn := consumerrule.Request(s.Arg(0), r.Keys, rules, stored)
	op, err := c.AddPrincipal(s.Ctx, request, append(operation.WaitOptions(s, s.String("wait")), basedOn)...)
	if err == nil {
		op.Warnings = append(op.Warnings, warnings...)
	}
	return operation.Finish(s, op, err, s.String("wait"), wire.Fenced) // it may have removed a rule
}
