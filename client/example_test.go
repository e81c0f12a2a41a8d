package client_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net/http"
	"os"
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
