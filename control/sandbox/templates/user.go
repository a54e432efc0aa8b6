package templates

import (
	"context"
	"time"

	"ecs/internal/sandbox"
)

const (
	// defaultUser is the user that E2B's sandboxes have.
	defaultUser = "user"
	defaultHome = "/home/" + defaultUser
	// rootUser needs no entry in /etc/passwd.
	rootUser         = "0"
	bash, plainShell = "/bin/bash", "/bin/sh"
)

// addUserScript adds the user $1 with a group and a home, unless it exists. It edits the files itself, because
// images differ in their tools for that. A key's ceilings may forbid chown, and the home is then open to all users.
const addUserScript = `set -e
name=$1 taken=' ' gid= id=1000 shell=/bin/sh
[ -d /etc ] || mkdir /etc
for file in /etc/passwd /etc/group; do
	[ -e $file ] || echo root:x:0:$([ $file = /etc/group ] || echo 0::/:/bin/sh) >$file
	while IFS=: read -r who _ number _; do
		taken="$taken$number "
		case $file:$who in
		"/etc/passwd:$name") exit ;;
		"/etc/group:$name") gid=$number ;;
		esac
	done <$file
	[ "$file:$who" != "/etc/passwd:$name" ] || exit 0
	[ -z "$who" ] || { taken="$taken$number "; echo >>$file; }
done
while [ "${taken#* $id }" != "$taken" ]; do id=$((id + 1)); done
[ ! -x /bin/bash ] || shell=/bin/bash
[ -n "$gid" ] || echo "$name:x:${gid:=$id}:" >>/etc/group
echo "$name:x:$id:$gid::/home/$name:$shell" >>/etc/passwd
[ ! -w /etc/shadow ] || echo "$name:*:::::::" >>/etc/shadow
mkdir -p "/home/$name"
chown "$id:$gid" "/home/$name" 2>/dev/null || chmod 777 "/home/$name"`

// asRoot returns the command that runs a script with arguments. It has no name yet.
func asRoot(script string, args ...string) sandbox.Command {
	return sandbox.Command{Argv: append([]string{plainShell, "-c", script, "sh"}, args...), User: rootUser, Workdir: "/"}
}

// OfferUser adds E2B's user and its home to a sandbox, if that is possible. An image without a shell is still of use
// without them, so a failure is not reported.
func OfferUser(ctx context.Context, box sandbox.Client) {
	const within = 10 * time.Second
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	cmd := asRoot(addUserScript, defaultUser)
	cmd.Name, cmd.Timeout = "ecs-add-user", within
	if out, err := box.Run(ctx, cmd, within); err == nil {
		_ = drain(out, func(sandbox.Piece) {})
	}
}
