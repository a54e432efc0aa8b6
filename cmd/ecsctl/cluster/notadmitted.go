package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/cli"
	"ecs/proto/api"
)

// notAdmitted returns an error that says why no control node admitted this machine, and
// what to do next.
func notAdmitted(e *cli.Env, err error, n NewNode) error {
	var problem *api.Problem
	var failed *url.Error
	var stranger *unpinned
	if errors.Is(err, context.Canceled) {
		return err
	}
	if errors.As(err, &failed) {
		if addr, here := answeredHere(context.Background(), failed.URL); here {
			return fmt.Errorf("no control node of the cluster answers at %s, because %s is an address of this machine itself: %v. The token has not been used. "+
				"Machines behind a load balancer may reach only themselves at its address. Give --endpoint the internal address of another control node "+
				"(https://ADDRESS:8448 unless its settings name another port), and run the same command again", server(failed), addr, failed.Err)
		}
	}
	switch {
	case errors.Is(err, &api.Problem{Code: api.CodeToken}):
		return fmt.Errorf("%w. Create a new one with an admin key (ecsctl ca token --role %s), and run this command again with it", err, n.Role)
	case errors.As(err, &problem) && n.Files.CAKey != "" && slices.ContainsFunc(problem.Errors, func(f api.Fault) bool { return f.Pointer == "/authority_key" }):
		return fmt.Errorf("the control node that answered has an older version and does not send the authority's key. The token has not been used. "+
			"Copy %s and %s from a control node, or remove ca_key from this node's settings and restart its daemon; then run the same command again", n.Files.CA, n.Files.CAKey)
	case errors.As(err, &problem) && problem.Status == http.StatusBadRequest && problem.Code == "" && plainHTTP(e):
		// This is the answer of net/http to plain HTTP on a port for HTTPS.
		return cli.Usagef("%s does not take plain HTTP: write the endpoint with https://, and run the command again", strings.Join(e.Target.Endpoints(), ", "))
	case errors.As(err, &stranger) && errors.As(err, &failed):
		return fmt.Errorf("%s is not the HTTP API of a control node of the join token's cluster: %w. The token has not been used. "+
			"Give --endpoint a control node of that cluster (https://ADDRESS:8448), or use a token of the cluster that you mean", server(failed), stranger)
	case errors.As(err, &failed):
		// The cause is not wrapped, because remedy would add advice about a development
		// cluster on this machine.
		return fmt.Errorf("no answer from %s: %v. %sMake sure that this is the HTTP API of a control node (https://ADDRESS:8448 unless its settings name another port) "+
			"and that this machine reaches it; then run the same command again, with the same token", server(failed), failed.Err, unnamed(e))
	}
	return fmt.Errorf("join with a token through %s: %w%s", strings.Join(e.Target.Endpoints(), ", "), err, repeat)
}

func plainHTTP(e *cli.Env) bool {
	return slices.ContainsFunc(e.Target.Endpoints(), func(e string) bool { return strings.HasPrefix(e, "http://") })
}

// unnamed says that the default endpoint was used. It is empty if one was given.
func unnamed(e *cli.Env) string {
	if e.Vars.Pick(e.Target.Endpoint, "ECS_ENDPOINT", "") != "" {
		return ""
	}
	return "This is the default, because neither --endpoint nor ECS_ENDPOINT is set. "
}

// server returns the endpoint of a failed request.
func server(failed *url.Error) string {
	if u, err := url.Parse(failed.URL); err == nil {
		return u.Scheme + "://" + u.Host
	}
	return failed.URL
}
