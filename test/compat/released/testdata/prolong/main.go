// Command prolong prints a link to a port with an expiry that is 100 years later: prolong DIR TASK PORT LINK
//
// The API makes links for at most 30 days. The script test/compat/released/record builds this program in the tree of a
// release, so that the release's own code signs the new link, with the keys of the cluster in DIR.
package main

import (
	"fmt"
	"log"
	"os"
	"path"
	"strconv"
	"strings"

	"ecs/control/api/porttoken"
	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/internal/pki/clusterfiles"
	"ecs/internal/pki/seal"
)

func main() {
	dir, link := os.Args[1], os.Args[4]
	scope := porttoken.Scope{Task: os.Args[2], Port: uint16(must(strconv.Atoi(os.Args[3])))}
	signer := porttoken.Signer{
		Keys: auth.NewKeyring(must(auth.NewHtpasswd(path.Join(dir, "htpasswd"))), access.Admin, nil),
		MAC:  must(seal.NewBox(must(clusterfiles.ReadKey(path.Join(dir, clusterfiles.SealKey))))).MAC,
	}
	token := path.Base(link)
	who, until, ok := signer.Check(token, scope)
	if !ok {
		log.Fatalf("%s is not a link of this cluster to that port", link)
	}
	fmt.Println(strings.Replace(link, token, must(signer.Issue(who, scope, until.AddDate(100, 0, 0))), 1))
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
