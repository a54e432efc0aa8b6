# Rules of Falco for machines of ECS. NOT TESTED with Falco itself: try them with
# `falco --validate ecs-falco.yaml` first. Load this file after Falco's own rules
# (rules_files in falco.yaml), because its last part changes two of those.
#
# The containers of tasks are called ecs-TASK-ATTEMPT, and their first process is ecs-init.

- macro: ecs_task
  condition: (container.id != host and container.name startswith "ecs-")

- list: ecs_engine_clients
  items: [ecs-agent, ecsctl, docker, dockerd, docker-proxy, containerd, systemd]

- rule: Foreign container on an ECS machine
  desc: A container was started that is no task. Remove this rule if the machine has other work.
  condition: evt.type = container and container.id != host and not container.name startswith "ecs-"
  output: Foreign container on an ECS machine | container=%container.name image=%container.image.repository
  priority: WARNING
  tags: [ecs, container]

- rule: ECS task asks for the machine's identity
  desc: A task connects to the metadata server, which gives out the machine's credentials. The agent's firewall refuses it.
  condition: ecs_task and evt.type = connect and fd.sip = "169.254.169.254" and fd.sport in (80, 443)
  output: An ECS task asks for the machine's identity | container=%container.name process=%proc.cmdline
  priority: CRITICAL
  tags: [ecs, network]

- rule: ECS task changes namespaces
  desc: A program enters other namespaces. Ordinary tasks lack the capability for that.
  condition: ecs_task and evt.type = setns and not proc.name in (ecs-init, runc, crun)
  output: An ECS task changes namespaces | container=%container.name process=%proc.cmdline
  priority: CRITICAL
  tags: [ecs, escape]

- rule: Unexpected client of Docker Engine
  desc: Whoever reaches the engine's socket is root on the machine.
  condition: evt.type = connect and fd.name endswith "/docker.sock" and not proc.name in (ecs_engine_clients)
  output: Unexpected client of Docker Engine | process=%proc.cmdline user=%user.name container=%container.name
  priority: CRITICAL
  tags: [ecs, host]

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
