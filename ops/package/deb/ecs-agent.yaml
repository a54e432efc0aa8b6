# The package of an agent, with its fence and the programs that it puts into containers. Paths
# are those below the directory that ops/package/dist has installed everything into.
name: ecs-agent
version: ${VERSION}
version_schema: none
arch: ${ARCH}
maintainer: ECS maintainers <maintainers@ecs.invalid>
section: admin
description: |-
  agent of ECS, the Ephemeral Container Service
  ECS runs short-lived commands in fresh containers somewhere in a cluster and responds
  with their exit code and output. An agent runs tasks on its machine, from images that
  Docker Engine stores.
depends: [docker.io | docker-ce | moby-engine, iptables, ecsctl]
recommends: [ca-certificates, crun (>= 1.8.1)]
suggests: [runsc]
scripts: {postinstall: deb/postinst, preremove: deb/prerm, postremove: deb/postrm}
contents:
  - {src: usr/bin/ecs-agent, dst: /usr/bin/ecs-agent}
  - {src: usr/bin/ecs-fence, dst: /usr/bin/ecs-fence}
  - {src: usr/bin/ecs-helper, dst: /usr/bin/ecs-helper}
  - {src: usr/bin/ecs-init, dst: /usr/bin/ecs-init}
  - {src: usr/lib/systemd/system/ecs-agent.service, dst: /usr/lib/systemd/system/ecs-agent.service}
  - {src: usr/lib/systemd/system/ecs-fence.service, dst: /usr/lib/systemd/system/ecs-fence.service}
  - {src: usr/lib/systemd/system/ecs-tasks.service, dst: /usr/lib/systemd/system/ecs-tasks.service}
  - {src: usr/lib/systemd/system/ecsfence.slice, dst: /usr/lib/systemd/system/ecsfence.slice}
  - {src: etc/needrestart/conf.d/ecs.conf, dst: /etc/needrestart/conf.d/ecs.conf, type: config}
  # postinst copies the settings to /etc/ecs. They are no conffile, so that an upgrade never stops
  # to ask about an edited file.
  - {src: etc/ecs/agent.yaml, dst: /usr/share/ecs/agent.yaml}
  - {dst: /etc/ecs, type: dir, file_info: {mode: 0755}}
  - {src: usr/share/man/man8/ecs-agent.8.gz, dst: /usr/share/man/man8/ecs-agent.8.gz}
  - {src: usr/share/man/man8/ecs-fence.8.gz, dst: /usr/share/man/man8/ecs-fence.8.gz}
  - {src: usr/share/man/man8/ecs-helper.8.gz, dst: /usr/share/man/man8/ecs-helper.8.gz}
  - {src: usr/share/man/man8/ecs-init.8.gz, dst: /usr/share/man/man8/ecs-init.8.gz}
  - {src: deb/copyright, dst: /usr/share/doc/ecs-agent/copyright}
  - {src: usr/share/doc/ecs/CHANGELOG.md.gz, dst: /usr/share/doc/ecs-agent/changelog.gz}
  - {src: usr/share/doc/ecs/notices.gz, dst: /usr/share/doc/ecs-agent/notices.gz}
  - {src: usr/share/doc/ecs/examples/agent.yaml, dst: /usr/share/doc/ecs-agent/examples/agent.yaml}
