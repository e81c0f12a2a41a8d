package main

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"time"

	authv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	kube "sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/nodetrust"
)

const (
	// The admin stores the CA bundle under bundleKey. The controller stores the current nodes' CAs
	// in the same ConfigMap, under a key that starts with learnedPrefix.
	bundleKey     = "ca.pem"
	learnedPrefix = "learned-"

	tokenLifetime  = 10 * time.Minute // the shortest that Kubernetes allows
	callTimeout    = 10 * time.Second
	followInterval = 15 * time.Second
)

// connector connects to Chancery. It keeps no state: each operation reads the ConfigMap
// and has its own SDK client, so namespaces share neither a token nor a connection.
type connector struct {
	kube           kube.Client
	addrs          string // separated by commas
	namespace      string // of the controller
	caConfigMap    string
	serviceAccount string
	audience       string
}

// connectAs returns a client that authenticates as the service account in a namespace.
func (c *connector) connectAs(ctx context.Context, namespace string) (*client.Client, error) {
	trust, err := c.readTrust(ctx)
	if err != nil {
		return nil, err
	}
	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: c.serviceAccount}}
	token := &authv1.TokenRequest{Spec: authv1.TokenRequestSpec{Audiences: []string{c.audience}, ExpirationSeconds: new(int64(tokenLifetime.Seconds()))}}
	if err := c.kube.SubResource("token").Create(ctx, account, token); err != nil {
		return nil, fmt.Errorf("get a token: %w; namespace %s needs the service account %s", err, namespace, c.serviceAccount)
	}
	return c.connect(trust, token.Status.Token)
}

func (c *connector) connect(trust *corev1.ConfigMap, token string) (*client.Client, error) {
	key := learnedKey(trust)
	if trust.Data[key] == "" {
		key = bundleKey
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(withoutFormerCAs(trust.Data[key])) {
		return nil, fmt.Errorf("the ConfigMap %s/%s has no PEM certificate under the key %s", c.namespace, c.caConfigMap, key)
	}
	return client.New(client.Config{Addrs: strings.Split(c.addrs, ","), CA: pool, Token: token, Timeout: callTimeout, AttemptTimeout: callTimeout / 2})
}

// withoutFormerCAs removes the CAs that a bundle marks as those of lost nodes. Every CA in a pool counts
// as a signer of member lists, so the client would wait for them forever.
func withoutFormerCAs(bundle string) (current []byte) {
	comments := nodetrust.Comments(bundle)
	for block, rest := pem.Decode([]byte(bundle)); block != nil; block, rest = pem.Decode(rest) {
		if !nodetrust.IsFormer(comments, block.Bytes) {
			current = append(current, pem.EncodeToMemory(block)...)
		}
	}
	return current
}

func (c *connector) readTrust(ctx context.Context) (*corev1.ConfigMap, error) {
	trust := new(corev1.ConfigMap)
	if err := c.kube.Get(ctx, kube.ObjectKey{Namespace: c.namespace, Name: c.caConfigMap}, trust); err != nil {
		return nil, fmt.Errorf("read Chancery's CA bundle in namespace %s: %w", c.namespace, err)
	}
	return trust, nil
}

// learnedKey depends on the admin's bundle, so that replacing the bundle discards what was learned.
func learnedKey(trust *corev1.ConfigMap) string {
	sum := sha256.Sum256([]byte(trust.Data[bundleKey]))
	return fmt.Sprintf("%s%x.pem", learnedPrefix, sum[:8])
}

// followMembers calls learnMembers until ctx ends.
func (c *connector) followMembers(ctx context.Context) error {
	wait.UntilWithContext(ctx, func(ctx context.Context) {
		if err := c.learnMembers(ctx); err != nil && ctx.Err() == nil {
			slog.Warn("cannot update the CAs of Chancery's nodes", "err", err)
		}
	}, followInterval)
	return nil
}

// learnMembers stores the CAs of the current voters, from a member list that the stored CAs verify.
// The SDK can follow the changes from an old bundle by itself, but only for a limited number of
// removed nodes, and each new client would trust those nodes again.
func (c *connector) learnMembers(ctx context.Context) error {
	trust, err := c.readTrust(ctx)
	if err != nil {
		return err
	}
	api, err := c.connect(trust, "")
	if err != nil {
		return err
	}
	defer api.Close()
	if err := api.RefreshMembers(ctx); err != nil {
		return err
	}
	// Every stored CA may sign the next list, which a node without a vote must not.
	var voters []byte
	for _, m := range api.Members() {
		if m.Voter {
			voters = append(voters, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: m.CA})...)
		}
	}
	key := learnedKey(trust)
	if string(voters) == trust.Data[key] { // both are empty if the bundle is the root of a stable CA
		return nil
	}
	maps.DeleteFunc(trust.Data, func(key, _ string) bool { return strings.HasPrefix(key, learnedPrefix) })
	trust.Data[key] = string(voters)
	return c.kube.Update(ctx, trust)
}
