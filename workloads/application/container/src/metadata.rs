//! The parameters and actions of `container`.

use resource_agents_agents::metadata::{Action, Kind, Metadata, Parameter};

pub(crate) const METADATA: Metadata = Metadata {
    name: "container",
    short: "A container run by Podman or Docker",
    long: "Creates and starts a container from an image, monitors it, and stops and removes it. Uses the \
        runtime's command or, if a socket is set, its REST API. A leftover container of the same name is \
        replaced at start (or restarted, with reuse), so that the container always matches the \
        configuration.",
    parameters: &[
        Parameter::new("image", Kind::Text, None, "Image", "Image to run.").required(),
        Parameter::new(
            "name",
            Kind::Text,
            None,
            "Name of the container",
            "Defaults to the resource name.",
        )
        .unique(),
        Parameter::new(
            "runtime",
            Kind::Text,
            Some("auto"),
            "Runtime",
            "\"podman\", \"docker\", the absolute path of a compatible command, or \"auto\" for \
             the first of podman and docker that is installed.",
        ),
        Parameter::new(
            "socket",
            Kind::Text,
            None,
            "Socket of the REST API",
            "Path of the runtime's Docker-compatible socket. If set, state queries, stop, kill and removal \
             use the socket instead of the command.",
        ),
        Parameter::new(
            "run_opts",
            Kind::Text,
            None,
            "Options for run",
            "Additional options for the runtime's run command, split at spaces; quotes are supported.",
        ),
        Parameter::new(
            "run_cmd",
            Kind::Text,
            None,
            "Command in the container",
            "Command and arguments that override the image's default, split at spaces; quotes are \
             supported.",
        ),
        Parameter::new(
            "network",
            Kind::Text,
            None,
            "Network",
            "Network of the container, such as \"host\" or the name of a network of the runtime.",
        ),
        Parameter::new(
            "port",
            Kind::Text,
            None,
            "Published ports",
            "Ports to publish, as [ADDRESS:]HOSTPORT:PORT[/PROTOCOL], separated by commas or \
             spaces.",
        ),
        Parameter::new(
            "allow_pull",
            Kind::Boolean,
            Some("false"),
            "Pull a missing image",
            "Pull the image at start if it is missing on this host. If false, start fails immediately on a \
             host without the image.",
        ),
        Parameter::new(
            "reuse",
            Kind::Boolean,
            Some("false"),
            "Keep the container",
            "Restart a stopped container of this name instead of replacing it, and do not remove it at \
             stop.",
        ),
        Parameter::new(
            "stop_timeout",
            Kind::Integer,
            None,
            "Grace period for stop, in seconds",
            "Time that the container has to exit at stop before it is killed; capped at three quarters of \
             the stop action's timeout. The default is the option --stop-timeout in run_opts, or else 60; \
             it is 10 for a container that does not handle its stop signal.",
        )
        .reloadable(),
        Parameter::new(
            "drain_period",
            Kind::Text,
            None,
            "Time to serve on during a stop",
            "A healthy container keeps running for this time after its stop has begun, such as 3s. \
             Meanwhile the web server tells load balancers to send no new requests.",
        )
        .reloadable(),
        Parameter::new(
            "monitor_cmd",
            Kind::Text,
            None,
            "Check inside the container",
            "Command run by the container's shell (sh -c) at each monitor; the container has \
             failed if its exit code is not 0.",
        )
        .reloadable(),
        Parameter::new(
            "drop_in_dependency",
            Kind::Boolean,
            Some("true"),
            "Stop after the cluster at shutdown",
            "Order the container's systemd scopes before the cluster daemon, so that a shutdown \
             of the host does not kill the container before the cluster has stopped it.",
        ),
        Parameter::new(
            "health_port",
            Kind::Integer,
            None,
            "Port for the health check",
            "A TCP port in the container that must accept connections, on localhost or on one of its \
             addresses. It need not be published. A start waits until all health checks pass.",
        ).reloadable(),
        Parameter::new(
            "health_path",
            Kind::Text,
            None,
            "Path for the HTTP health check",
            "A GET request for this path on health_port must return a status from 200 to 399.",
        ).reloadable(),
        Parameter::new(
            "health_cmd",
            Kind::Text,
            None,
            "Command for the health check",
            "A command that must succeed in the container. It runs without a shell, and is split at \
             spaces; quotes are supported.",
        ).reloadable(),
        Parameter::new(
            "health_from_image",
            Kind::Boolean,
            Some("false"),
            "Use the image's health check",
            "Without health_cmd, run the command of the image's HEALTHCHECK, if it has one.",
        ).reloadable(),
        Parameter::new(
            "health_timeout",
            Kind::Text,
            Some("5s"),
            "Timeout of a health check",
            "A check fails if it takes longer. Keep it below half of the monitor timeout.",
        ).reloadable(),
        Parameter::new(
            "health_retries",
            Kind::Integer,
            Some("1"),
            "Failed checks until recovery",
            "The container has failed once a health check fails in this many consecutive monitors.",
        ).reloadable(),
        Parameter::new(
            "health_start_period",
            Kind::Text,
            None,
            "Time before failed checks count",
            "Set for the services of a Compose file. A deployment fails once health_retries checks have \
             failed after this time, at the bundle's health_interval.",
        ).reloadable(),
        Parameter::new(
            "pass_env",
            Kind::Text,
            None,
            "Secrets to pass as environment variables",
            "Names, separated by commas or spaces. The value of NAME is the parameter secret_NAME: set \
             it with 'systole secret set'.",
        ),
        Parameter::new(
            "pass_files",
            Kind::Text,
            None,
            "Secrets to pass as files",
            "Like pass_env, but each value is in the file /run/secrets/NAME.",
        ),
        Parameter::new(
            "registry_credentials",
            Kind::Text,
            None,
            "Login for the image's registry",
            "USER:PASSWORD for pulling the image. Set it with 'systole secret set'.",
        ).reloadable(),
        Parameter::new(
            "completion",
            Kind::Text,
            None,
            "Whether the container is meant to exit",
            "\"allowed\" or \"early\": a container that has exited with status 0 counts as started. \
             \"required\": the start also waits for that exit.",
        ),
        Parameter::new(
            "application",
            Kind::Text,
            None,
            "Application of the container",
            "Set for the services of a Compose file. Nodes pull their images and create their networks \
             in advance, and a start fails if the source of a mount is missing.",
        ),
        Parameter::new(
            "restart_limit",
            Kind::Integer,
            None,
            "Restarts after an error",
            "Set for the services of a Compose file: how often a container that exits with an error is \
             restarted, on all nodes together. By default there is no limit.",
        ),
        Parameter::new(
            "local_image",
            Kind::Text,
            None,
            "Deployed build of the image",
            "Set by a deployment for an image that is in no registry, as NAME=ID[,ID]. While image is NAME, \
             the image with one of these ids runs.",
        ),
        Parameter::new(
            "floating_address",
            Kind::Text,
            None,
            "Floating address of published ports",
            "Set for the services of a Compose file: an address to which ports are bound before the host \
             has it.",
        ),
        Parameter::new(
            "networks",
            Kind::Text,
            None,
            "Networks to create and join",
            "Set for the services of a Compose file, as JSON.",
        ),
        Parameter::new(
            "volumes",
            Kind::Text,
            None,
            "Volumes to prepare",
            "Set for the services of a Compose file, as JSON.",
        ),
        Parameter::new(
            "payload",
            Kind::Text,
            None,
            "Stored environment and files",
            "Set for the services of a Compose file: the name of the secrets that hold them.",
        ),
        Parameter::new(
            "mount_points",
            Kind::Text,
            None,
            "Directories to create",
            "Directories on the host that are created before the start, separated by commas.",
        ),
        Parameter::new(
            "bundle",
            Kind::Text,
            None,
            "Bundle of the container",
            "Set by the cluster for the replicas of a bundle, which share its secrets.",
        ),
    ],
    actions: &[
        Action::new("start", 90),
        Action::new("stop", 90),
        Action::monitor(30, 30, None),
        Action::new("reload-agent", 30),
        Action::new("validate-all", 30),
        Action::new("meta-data", 5),
    ],
};
