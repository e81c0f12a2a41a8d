package client_test

import (
	"context"
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

// A program signs with the cluster and the credentials that chancery uses on the command line.
func ExampleFromEnv() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	s, err := c.Sign(context.Background(), "ci", wire.SignRequest{Message: []byte("hello\n")})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(s.KID, s.Signature)
}

// A server rejects client certificates at most 10 seconds after they are revoked.
func ExampleClient_VerifyConnection() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	root, err := os.ReadFile("root.pem")
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(root) {
		log.Fatal("root.pem contains no certificate")
	}
	server := &http.Server{Addr: "localhost:8443", TLSConfig: &tls.Config{
		ClientAuth:       tls.RequireAndVerifyClientCert,
		ClientCAs:        roots,
		VerifyConnection: c.VerifyConnection(10 * time.Second),
	}}
	log.Fatal(server.ListenAndServeTLS("server.pem", "server.key"))
}

// A Signer works wherever Go accepts a crypto.Signer. The private key stays in the HSM.
func ExampleClient_Signer() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	signer, err := c.Signer(context.Background(), "ci", "")
	if err != nil {
		log.Fatal(err)
	}
	digest := sha256.Sum256([]byte("hello\n"))
	signature, err := signer.Sign(nil, digest[:], crypto.SHA256)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s %x\n", signer.KID(), signature)
}

func ExampleClient_IssueCertificate() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	csr, err := os.ReadFile("web.csr")
	if err != nil {
		log.Fatal(err)
	}
	issued, err := c.IssueCertificate(context.Background(), "corp", wire.IssueCertificate{
		Profile: "web", CSR: string(csr), DNS: []string{"web.example.com"},
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Print(issued.PEM, issued.ChainPEM)
}

// A verifier checks a JWT without contacting the cluster. It learns of revocations only when it loads
// the keys again; see Follower.
func ExampleKeySet_VerifyJWT() {
	jwks, err := os.ReadFile("jwks.json")
	if err != nil {
		log.Fatal(err)
	}
	keys, err := client.ParseKeySet(jwks)
	if err != nil {
		log.Fatal(err)
	}
	token, err := os.ReadFile("token.jwt")
	if err != nil {
		log.Fatal(err)
	}
	claims, err := keys.VerifyJWT(strings.TrimSpace(string(token)), time.Now())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(claims) // check the issuer and the audience before you trust it
}

// A service keeps its trust set current, and reports it, so that rotations and revocations can wait
// for the service.
func ExampleFollower() {
	c, err := client.FromEnv() // with the consumer's token
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	var keys atomic.Pointer[client.KeySet] // request handlers verify with keys.Load()
	follower := &client.Follower{
		Client: c, Consumer: "api", Key: "sessions", Instance: "api-01", TestAlgorithm: client.TestWithKeySet,
		Install: func(_ context.Context, set *client.KeySet, _ []byte) error {
			keys.Store(set)
			return nil
		},
	}
	if err := follower.Run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

// A change whose response was lost is repeated with the same request ID, so it happens at most once.
func ExampleOutcomeUnknown() {
	c, err := client.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, revoke := context.Background(), wire.Revoke{Versions: []uint64{1}, Reason: "keyCompromise"}
	_, err = c.Revoke(ctx, "ci", revoke)
	if unknown, ok := errors.AsType[*client.OutcomeUnknown](err); ok {
		_, err = c.Revoke(ctx, "ci", revoke, client.WithRequestID(unknown.RequestID))
	}
	if err != nil {
		log.Fatal(err)
	}
}
