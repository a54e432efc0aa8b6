# Settings of this machine's control node. They are ready for use: `ecsctl cluster init`
# makes a new cluster with them, `ecsctl join` joins one.
#
# `ecs-control --help` and ecs-control(8) list every setting. After a change:
#   ecs-control --config /etc/ecs/control.yaml --check-config
#   systemctl restart ecs-control
#
# A value of `ecsctl cluster set` overrides this file. `ecsctl cluster settings` shows which applies.

# Where this machine is: a data centre, a rack or a cloud's zone. Tasks and control nodes
# are spread over zones. An instance of Google Compute Engine finds its zone itself.
#zone: rack-1

# The name or address at which other machines reach this one, if it is not the private
# address that the machine finds itself.
#advertise: 10.0.0.1

# The HTTP API and the dashboard, on all of the machine's addresses.
http_addr: ":8448"

# A certificate for the HTTP API that browsers know. Without one the cluster's own
# authority signs it, and clients use ECS_CA_CERT=/etc/ecs/ca.crt.
#tls_cert: /etc/ecs/tls.crt
#tls_key: /etc/ecs/tls.key

# The wildcard certificate for the domain at which browsers open the ports of sandboxes.
# Set the domain with: ecsctl cluster set port_domain=DOMAIN
#port_cert: /etc/ecs/port.crt
#port_key: /etc/ecs/port.key

# Where the results of tasks are kept, so that they outlive their agent: gs://BUCKET,
# s3://BUCKET or file:///DIRECTORY. It must be the same on all control nodes. A directory must
# be shared by all machines, and be named in ReadWritePaths (systemctl edit ecs-control).
#object_store: gs://my-results
# Credentials for it, if the machine has none of its own. The user ecs must be able to read the
# file, and the service sees nothing in /home and /root.
#object_store_credentials: /etc/ecs/control-store.credentials
# With an object store, how much a task may keep of each stream and of its files.
#max_result: 100GiB

# Who did what, as JSON lines. "" turns the log off.
#audit_log: /var/log/ecs/audit.log

# `ecsctl cluster init` and `ecsctl join` write these files. An agent on the same machine
# has its own certificate.
cert: /etc/ecs/control.crt
key: /etc/ecs/control.key
# With the authority's key this node lets new nodes in and renews certificates.
ca_key: /etc/ecs/ca.key

# 0: this node never makes a new cluster by itself, even when its data is lost.
bootstrap_expect: 0
