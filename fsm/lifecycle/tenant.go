package lifecycle

import (
	"fmt"
	"slices"
	"strings"
)

const (
	githubActions = "token.actions.githubusercontent.com"
	circleCI      = "oidc.circleci.com" // with a path, it belongs to one customer
	codefresh     = "oidc.codefresh.io"
)

// IsMultiTenant reports whether an issuer is known to serve many customers.
func IsMultiTenant(issuer string) bool { return tenantClaims(issuer) != nil }

// IsMultiTenantSinceFormat6 reports whether Apply must treat a multi-tenant issuer like any other in
// earlier formats.
func IsMultiTenantSinceFormat6(issuer string) bool {
	return slices.Contains([]string{circleCI, codefresh}, canonicalIssuer(issuer))
}

// tenantClaims returns the claims that identify one customer of a multi-tenant issuer, with the
// recommended one first. It returns nil for any other issuer.
//
// Apply depends on this table, so changing it after a release requires a new state format.
func tenantClaims(issuer string) []string {
	switch canonicalIssuer(issuer) {
	case githubActions:
		// Not job_workflow_ref: any repository can call a public reusable workflow.
		// Not actor: a user can trigger workflows in a stranger's repository.
		return []string{"repository_id", "repository", "repository_owner_id", "repository_owner", "enterprise_id", "enterprise", "workflow_ref"}
	case "gitlab.com":
		return []string{"project_id", "project_path", "namespace_id", "namespace_path", "job_project_id", "job_project_path", "job_namespace_id", "job_namespace_path", "sub"}
	case "agent.buildkite.com":
		return []string{"organization_slug", "organization_id", "pipeline_id", "sub"}
	case "app.terraform.io", "app.eu.terraform.io":
		return []string{"terraform_organization_id", "terraform_organization_name", "terraform_project_id", "terraform_workspace_id", "terraform_full_workspace", "sub"}
	case "oidc.vercel.com":
		return []string{"owner_id", "owner", "project_id", "sub"}
	case "accounts.google.com":
		return []string{"sub", "email", "hd"}
	case circleCI:
		return []string{circleCI + "/project-id", circleCI + "/org-id", circleCI + "/context-ids", "sub"}
	case codefresh:
		return []string{"account_id", "account_name", "pipeline_id", "sub"}
	}
	return nil
}

// canonicalIssuer reduces equivalent spellings of an issuer URL to one. It keeps the path,
// which GitHub Enterprise and Vercel use for issuers that belong to one customer.
func canonicalIssuer(issuer string) string {
	hostPort, path, _ := strings.Cut(strings.TrimPrefix(strings.ToLower(issuer), "https://"), "/")
	host, _, _ := strings.Cut(hostPort, ":")
	host = strings.TrimSuffix(host, ".")
	if strings.Trim(path, "/.") == "" {
		return host
	}
	return host + "/" + path
}

// githubSubjectHasTenant inspects a subject of the form key:value:key:value. A repository can
// customize its subject, so one such as "environment:production" is available to everybody.
func githubSubjectHasTenant(subject string) bool {
	for parts := strings.Split(subject, ":"); len(parts) >= 2; {
		switch key := parts[0]; {
		case key == "pull_request": // has no value
			parts = parts[1:]
		case parts[1] != "" && (key == "repo" || slices.Contains(tenantClaims(githubActions), key)):
			return true
		default:
			parts = parts[2:]
		}
	}
	return false
}

// patternHasTenant reports whether the text before a pattern's first wildcard contains a
// customer's whole name. Anybody can register acme-2, so acme/* qualifies and acme* does not.
func patternHasTenant(issuer string, c Claim) bool {
	prefix, _, _ := strings.Cut(c.Value, "*")
	complete := prefix[:max(0, strings.LastIndexAny(prefix, ":/"))]
	if c.Name == "sub" && canonicalIssuer(issuer) == githubActions {
		return githubSubjectHasTenant(complete)
	}
	if !slices.Contains(tenantClaims(issuer), c.Name) {
		return false
	}
	switch c.Name {
	case "repository", "workflow_ref", "project_path", "namespace_path", "job_project_path", "job_namespace_path":
		return strings.Index(prefix, "/") > 0
	case "sub", "terraform_full_workspace": // these begin with the customer, as in organization:acme:
		separator := ":"
		if canonicalIssuer(issuer) == circleCI {
			separator = "/"
		}
		_, customer, _ := strings.Cut(complete, separator)
		return customer != ""
	}
	return false
}

// LacksTenant reports whether issuer is multi-tenant and the identity would match the tokens
// of any of its customers.
func (i Identity) LacksTenant(issuer string) bool {
	names := tenantClaims(issuer)
	return names != nil && !slices.ContainsFunc(i.Claims, func(c Claim) bool {
		if i.isPattern(c) {
			return patternHasTenant(issuer, c)
		}
		if c.Name == "sub" && canonicalIssuer(issuer) == githubActions {
			return githubSubjectHasTenant(c.Value)
		}
		return c.Value != "" && slices.Contains(names, c.Name)
	})
}

// CheckTenant returns an error that lists the accepted claims if the identity lacks a tenant.
func (i Identity) CheckTenant(issuer string) error {
	if !i.LacksTenant(issuer) {
		return nil
	}
	wildcards := ""
	if i.HasPattern() {
		wildcards = "; a * may come only after the owner's complete name, as in acme/*"
	}
	return fmt.Errorf("rule '%s' does not restrict the repository or owner, and anybody can get tokens from %s: add one of the claims %s%s",
		i, issuer, strings.Join(tenantClaims(issuer), ", "), wildcards)
}

// WithTenant returns the identity with the issuer's recommended tenant claim set to value. It
// returns the identity unchanged if the issuer is not multi-tenant.
func (i Identity) WithTenant(issuer, value string) Identity {
	if names := tenantClaims(issuer); names != nil {
		others := slices.DeleteFunc(slices.Clone(i.Claims), func(c Claim) bool { return c.Name == names[0] })
		i.Claims = append([]Claim{{Name: names[0], Value: value}}, others...)
	}
	return i
}
