// Command issuer is an OpenID Connect issuer for the script test/compat/released/record: issuer ADDRESS
//
// It prints an ID token of maria@example.com, and then serves its keys until it is killed.
package main

import (
	"fmt"
	"log"
	"net"
	"os"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/oauth2-proxy/mockoidc"
)

func main() {
	listener, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	mock, err := mockoidc.NewServer(nil)
	if err != nil {
		log.Fatal(err)
	}
	if err := mock.Start(listener, nil); err != nil {
		log.Fatal(err)
	}
	token, err := mock.Keypair.SignJWT(jwt.MapClaims{"iss": mock.Issuer(), "aud": "ecs", "sub": "id of maria@example.com",
		"email": "maria@example.com", "email_verified": true, "iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix()})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(token)
	select {}
}
