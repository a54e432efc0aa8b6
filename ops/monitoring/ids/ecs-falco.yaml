# Rules of Falco for machines of ECS. NOT TESTED with Falco itself: try them with
# `falco --validate falco_rules.yaml --validate ecs-falco.yaml` first. Load this file after
# Falco's own rules (rules_files in falco.yaml), because its last part changes some of those.

# The cgroup of a container that the agent has started directly is called
# TASK.ATTEMPT.EPOCH.NUMBER. Its parent depends on the installation: /system.slice/ecs-tasks.service,
# /ecs, or Docker's cgroup-parent. A warm container has "parked-" and 26 characters for TASK.
# Falco reports the path of the controller memory with cgroup v1 and v2, and a regex has to
# match all of it.
- macro: ecs_direct_task
  condition: (thread.cgroup.memory regex ".*/(parked-)?[0-9a-z-]{26}[.][0-9]+[.][0-9]+[.][0-9]+(/.*)?")

# The cgroup of a container that Docker Engine has started has only the engine's id. Falco takes
# container.id from it, and asks the engine for the name.
- macro: ecs_engine_task
  condition: (container.id != host and container.name startswith "ecs-")

- macro: ecs_task
  condition: (ecs_direct_task or ecs_engine_task)

# crun and runc are in a container's cgroup while they set it up. They can't be told from a task's
# programs by name, because a task chooses its names. But only its programs descend from ecs-init,
# which is /.ecs/init in every container. So do /.ecs/helper and the commands of a sandbox.
- macro: ecs_task_program
  condition: (ecs_task and proc.aexepath = "/.ecs/init")

# The agent and what it runs to start a container.
- macro: ecs_agent_work
  condition: ((proc.name = ecs-agent or proc.aname = ecs-agent) and not proc.aexepath = "/.ecs/init")

- list: ecs_engine_clients
  items: [ecs-agent, ecsctl, docker, dockerd, docker-proxy, containerd, systemd]

# Falco may take a direct container for one of containerd, but finds no name for it.
- rule: Foreign container on an ECS machine
  desc: A container was started that is no task. Remove this rule if the machine has other work.
  condition: evt.type = container and container.id != host and container.name != "" and not container.name startswith "ecs-"
  output: Foreign container on an ECS machine | container=%container.name image=%container.image.repository
  priority: WARNING
  tags: [ecs, container]

- rule: ECS task asks for the machine's identity
  desc: A task connects to the metadata server, which gives out the machine's credentials. The agent's firewall refuses it.
  condition: evt.type = connect and ecs_task and fd.sip = "169.254.169.254" and fd.sport in (80, 443)
  output: An ECS task asks for the machine's identity | cgroup=%thread.cgroup.memory container=%container.name process=%proc.cmdline
  priority: CRITICAL
  tags: [ecs, network]

- rule: ECS task changes namespaces
  desc: A program enters other namespaces. Ordinary tasks lack the capability for that.
  condition: evt.type = setns and ecs_task_program
  output: An ECS task changes namespaces | cgroup=%thread.cgroup.memory container=%container.name process=%proc.cmdline
  priority: CRITICAL
  tags: [ecs, escape]

- rule: Unexpected client of Docker Engine
  desc: Whoever reaches the engine's socket is root on the machine.
  condition: evt.type = connect and fd.name endswith "/docker.sock" and not proc.name in (ecs_engine_clients)
  output: Unexpected client of Docker Engine | process=%proc.cmdline user=%user.name cgroup=%thread.cgroup.memory container=%container.name
  priority: CRITICAL
  tags: [ecs, host]

# Falco does not know the cgroups of direct containers. Depending on the length of the path it takes
# some for the host, and its own rules for containers would not apply to them.
- macro: container
  condition: or ecs_direct_task
  override:
    condition: append

# Tasks run shells and programs that they have just built or downloaded. Falco's own rules
# report that for every container.
- rule: Terminal shell in container
  condition: and not ecs_task
  override:
    condition: append

- rule: Drop and execute new binary in container
  condition: and not ecs_task
  override:
    condition: append

# crun may run a copy of itself from memory, so that no container can overwrite its file. Falco's
# own rule allows that only for runc.
- rule: Fileless execution via memfd_create
  condition: and not ecs_agent_work
  override:
    condition: append

# The agent enters a task's network namespace to set it up, and so does crun. This is the exception
# of "Change thread namespace" in Falco's incubating rules. Without those, Falco warns that the
# macro is unused.
- macro: user_known_change_thread_namespace_activities
  condition: (ecs_agent_work)
