package kubesigner

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// outageTimeout is how long the agent waits for the cluster before it uses the saved max_ttl.
	outageTimeout = 3 * time.Second
	// checkTimeout applies to a check that kube-apiserver is not waiting for, and to the first start.
	checkTimeout  = 20 * time.Second
	checkInterval = time.Minute
	// warningInterval is how often the log repeats a warning.
	warningInterval = time.Hour
	// expiryNotice is how long before the agent's credential expires the warnings begin.
	expiryNotice = 10 * 24 * time.Hour

	minMaxTTL   = 10 * lifecycle.Minute // kube-apiserver does not start with less
	usualMaxTTL = lifecycle.Hour        // the lifetime that kubelets request by default
)

// checkAtStart fails if the configuration cannot work. An outage or a key that cannot sign at the
// moment is no error, because kube-apiserver needs the public keys to start and to see revocations.
// Neither is a refused credential, if the agent has started with this key before.
func (a *Agent) checkAtStart(ctx context.Context) error {
	saved := a.loadState()
	a.maxTTL = saved.MaxTTL
	a.identity.Principal = saved.Principal
	timeout := checkTimeout
	if a.maxTTL != 0 {
		timeout = outageTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	key, warnings, err := a.check(ctx)
	if err == nil {
		var signWarnings []string
		signWarnings, err = a.checkSigning(ctx, key)
		warnings = append(warnings, signWarnings...)
	}
	switch {
	case err == nil:
		a.setMaxTTL(key.Policy.LongestTTL())
	case isAccessRefused(err) && a.maxTTL != 0:
		warnings = append(warnings, refusalWarning(err))
	case statusOf(err) != statusUnavailable:
		return err
	case a.maxTTL == 0:
		return fmt.Errorf("the cluster must be reachable for the first start with this key and --dir, because kube-apiserver needs the max_ttl of %s: %w", a.Key, err)
	default:
		warnings = append(warnings, outageWarning(err))
	}
	a.logWarnings(warnings)
	return nil
}

// checkSigning signs a token without a subject, and discards it. Only a signature shows whether
// the caller has permission, whether the node's release is new enough, and what the header contains.
func (a *Agent) checkSigning(ctx context.Context, key *wire.Key) (warnings []string, err error) {
	now := key.AsOf.Time() // the node's clock decides
	claims := map[string]any{"iat": now.Unix(), "exp": now.Add(5 * time.Minute).Unix()}
	if key.Policy.Issuer != "" {
		claims["iss"] = key.Policy.Issuer
	}
	if len(key.Policy.Audiences) > 0 {
		claims["aud"] = key.Policy.Audiences[0]
	}
	text, err := json.Marshal(claims)
	if err != nil {
		return nil, fmt.Errorf("encode the claims of a test token: %w", err)
	}
	signed, err := a.sign(ctx, base64.RawURLEncoding.EncodeToString(text))
	if isMisconfigured(err) {
		return nil, err
	}
	if err == nil {
		err = a.checkTrusted(signed) // the file may only be behind
	}
	if err != nil {
		return []string{"cannot sign tokens at the moment: " + describe(err)}, nil
	}
	a.signingWorks.Store(true)
	return nil, nil
}

// isMisconfigured reports whether an error of sign lasts until the agent's setup is corrected.
func isMisconfigured(err error) bool {
	if _, ok := errors.AsType[*wire.Error](err); ok {
		return isAccessRefused(err)
	}
	return statusOf(err) == statusFailedPrecondition
}

// isAccessRefused reports whether the agent's credential is invalid, or lacks permission.
func isAccessRefused(err error) bool {
	code := wire.CodeOf(err)
	return code == wire.Unauthenticated || code == wire.Denied
}

func (a *Agent) checkPeriodically(ctx context.Context) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			a.checkAndLog(ctx, checkTimeout)
		}
	}
}

// checkAndLog updates max_ttl, and logs what would stop the agent from signing now or soon.
func (a *Agent) checkAndLog(ctx context.Context, timeout time.Duration) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	key, warnings, err := a.check(limited)
	if err != nil {
		a.signingWorks.Store(false)
	} else {
		a.setMaxTTL(key.Policy.LongestTTL())
		if !a.signingWorks.Load() {
			var signWarnings []string
			signWarnings, err = a.checkSigning(limited, key)
			warnings = append(warnings, signWarnings...)
		}
	}
	switch {
	case ctx.Err() != nil:
		return
	case err == nil:
	case isAccessRefused(err):
		warnings = append(warnings, refusalWarning(err))
	case statusOf(err) == statusUnavailable:
		warnings = append(warnings, outageWarning(err))
	default:
		warnings = append(warnings, "cannot sign tokens: "+describe(err))
	}
	a.logWarnings(warnings)
}

func outageWarning(err error) string {
	return "the cluster is unavailable, so existing tokens work but new ones cannot be signed: " + describe(err)
}

func refusalWarning(err error) string {
	return "the cluster refuses the agent's credential, so existing tokens work but new ones cannot be signed: " + describe(err)
}

// check reads the agent's identity and its key. It fails if Kubernetes cannot use the key.
func (a *Agent) check(ctx context.Context) (key *wire.Key, warnings []string, err error) {
	identity, err := a.Cluster.WhoAmI(ctx)
	if err != nil {
		return nil, nil, a.explain(err)
	}
	a.mu.Lock()
	a.identity = *identity
	a.mu.Unlock()
	// An identity provider's tokens are short-lived, and renewed by another program.
	if identity.IDP == "" && !identity.ExpiresAt.IsZero() && time.Until(identity.ExpiresAt.Time()) < expiryNotice {
		warnings = append(warnings, fmt.Sprintf("the agent's credential expires at %s, and then new pods cannot start; %s",
			identity.ExpiresAt, a.renewalHint(identity.Principal)))
	}

	if key, err = a.Cluster.Key(ctx, a.Key); err != nil {
		return nil, warnings, a.explain(err)
	}
	if err := a.checkKey(key); err != nil {
		return nil, warnings, &statusError{statusFailedPrecondition, err}
	}
	if maxTTL := key.Policy.LongestTTL(); maxTTL < usualMaxTTL {
		warnings = append(warnings, fmt.Sprintf("the max_ttl of %s is only %s, so pods' tokens expire early in an outage; %s", a.Key, maxTTL, a.policyHint()))
	}
	if key.Rotation != nil && len(key.Versions) > 0 {
		next := key.Versions[0]
		if alg := cmp.Or(next.Alg, key.Alg); next.Version > key.ActiveVersion && !isSupported(alg) {
			warnings = append(warnings, fmt.Sprintf("%s is rotating to %s, which Kubernetes rejects; cancel the rotation: chancery rotation rollback %[1]s", a.Key, alg))
		}
	}
	return key, warnings, nil
}

func (a *Agent) checkKey(key *wire.Key) error {
	alg := key.Alg
	for _, version := range key.Versions {
		if version.Version == key.ActiveVersion {
			alg = cmp.Or(version.Alg, key.Alg)
		}
	}
	switch {
	case key.Purpose != lifecycle.ForToken || key.Policy == nil:
		return wire.Errorf(wire.WrongPurpose, "%s is a key of purpose %s, and Kubernetes needs a token key", a.Key, key.Purpose).
			WithHint("create one: chancery key create NAME --purpose token")
	case !isSupported(alg):
		return wire.Errorf(wire.WrongPurpose, "%s signs with %s, which Kubernetes rejects", a.Key, alg).WithHint("%s", a.algorithmHint())
	case !slices.Contains(key.Policy.Types, tokenType):
		return wire.Errorf(wire.Invalid, "the types in the policy of %s do not include %s, which Kubernetes requires", a.Key, tokenType).
			WithHint("%s", a.policyHint())
	case key.Policy.LongestTTL() < minMaxTTL:
		return wire.Errorf(wire.Invalid, "the max_ttl of %s is %s, and Kubernetes requires at least %s", a.Key, key.Policy.LongestTTL(), minMaxTTL).
			WithHint("%s", a.policyHint())
	}
	return nil
}

func (a *Agent) policyHint() string {
	return "change the policy: chancery key policy set " + a.Key + " --policy FILE"
}

// logWarnings logs the warnings that are new, or were last logged warningInterval ago.
func (a *Agent) logWarnings(warnings []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(warnings) == 0 && len(a.loggedAt) > 0 {
		a.Log.Info("the cluster, the key and the agent's credential have no warnings")
	}
	loggedAt := map[string]time.Time{}
	for _, warning := range warnings {
		loggedAt[warning] = a.loggedAt[warning]
		if time.Since(loggedAt[warning]) >= warningInterval {
			a.Log.Warn(warning)
			loggedAt[warning] = time.Now()
		}
	}
	a.loggedAt = loggedAt
}

// savedState is the content of the state file.
type savedState struct {
	Key       string                 `json:"key"`
	MaxTTL    lifecycle.Milliseconds `json:"max_ttl"`
	Principal string                 `json:"principal"` // the cluster does not report that of an expired token
}

// loadState returns the zero value unless a valid max_ttl was saved for this key.
func (a *Agent) loadState() savedState {
	var saved savedState
	text, err := os.ReadFile(a.stateFile)
	if err != nil || json.Unmarshal(text, &saved) != nil || saved.Key != a.Key || saved.MaxTTL < minMaxTTL {
		return savedState{}
	}
	return saved
}

// setMaxTTL records the key's current max_ttl, for Metadata and for a start during an outage.
func (a *Agent) setMaxTTL(maxTTL lifecycle.Milliseconds) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.maxTTL != 0 && a.maxTTL != maxTTL {
		a.Log.Warn("max_ttl has changed; restart kube-apiserver, which reads it only when it starts", "key", a.Key, "old", a.maxTTL, "new", maxTTL)
	}
	a.maxTTL = maxTTL
	state := savedState{Key: a.Key, MaxTTL: maxTTL, Principal: a.identity.Principal}
	if a.loadState() == state {
		return
	}
	text, err := json.Marshal(state)
	if err == nil {
		err = osfile.AtomicWriter{Perm: 0o600, Sync: osfile.SyncIfSupported}.WriteFile(a.stateFile, text)
	}
	if err != nil {
		a.Log.Error("cannot save max_ttl, which the agent needs to start while the cluster is down", "err", err)
	}
}
