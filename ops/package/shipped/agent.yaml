# Settings of this machine's agent, which runs tasks. They are ready for use: `ecsctl join`
# joins a cluster with them.
#
# `ecs-agent --help` and ecs-agent(8) list every setting. After a change:
#   ecs-agent --config /etc/ecs/agent.yaml --check-config
#   systemctl restart ecs-agent

# Where this machine is: a data centre, a rack or a cloud's zone. Tasks are spread over
# zones. An instance of Google Compute Engine finds its zone itself.
#zone: rack-1

# The name or address at which other machines reach this one, if it is not the private
# address that the machine finds itself.
#advertise: 10.0.0.1

# Labels by which tasks choose machines (ecsctl run --constraint disk==ssd).
#labels: [disk=ssd, licence=cad]

# Run only the tasks of this team (ecsctl keys create --team).
#team: crawlers

# The private networks that tasks may reach, such as that of a package mirror.
#egress_allow: [10.20.0.0/24]

# The images in this machine's Docker Engine that every caller may run without a registry.
#local_images: ["app:1", "tools/*"]

# What tasks may not use: it is for the system, Docker Engine and the agent.
#reserve: cpu=0.1,memory=256MiB

# How much disk unused images may take. Without it, they are removed when the disk runs short.
#image_cache: 20GiB

# Credentials for the cluster's object store, if the machine has none of its own. They need only
# the permission to create objects. The control nodes tell the agent where the store is. The
# service sees nothing in /root.
#object_store_credentials: /etc/ecs/agent-store.credentials

# With auto, the agent starts containers itself where it can, which is several times as fast as
# through Docker Engine. `docker ps` does not show them, but `ecsctl nodes ps` does. With docker,
# Docker Engine starts them.
#runtime: auto

# How many containers may be started ahead of tasks, so that tasks start sooner.
#warm_count: 8

# `ecsctl join` writes these files. A control node on the same machine has its own
# certificate.
cert: /etc/ecs/agent.crt
key: /etc/ecs/agent.key

# Not 7946, which a control node on the same machine uses.
gossip_addr: ":7947"
