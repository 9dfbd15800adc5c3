#!/bin/bash
# A fence agent for a storage switch: a host has no access until it is unfenced.
export LC_ALL=C
# The ledger has the time of the machine, whatever the clock of the host says.
[ -n "$LD_PRELOAD" ] && exec env -u LD_PRELOAD "$0" "$@"
outside=@OUTSIDE@
action=metadata target=none
if [ $# -eq 0 ]; then
    while IFS='=' read -r name value; do
        case $name in
        action) action=$value ;;
        nodename) target=$value ;;
        esac
    done
fi
case $action in
metadata | meta-data)
    cat <<'END'
<?xml version="1.0"?>
<resource-agent name="fence_fabric" shortdesc="Storage switch">
  <parameters>
    <parameter name="action"><content type="string" default="off"/></parameter>
  </parameters>
  <actions>
    <action name="on" automatic="1"/>
    <action name="off"/>
    <action name="monitor"/>
    <action name="metadata"/>
  </actions>
</resource-agent>
END
    exit 0
    ;;
monitor | validate-all) exit 0 ;;
on)
    # `off` always works, so that a power switch that fails leaves a node half fenced.
    where=$outside/control/device.$target
    while [ -e "$where.hangs" ]; do sleep 0.2; done
    [ ! -e "$where.fails" ] || exit 1
    ;;
off) ;;
*) exit 1 ;;
esac
boot=none
[ -r /run/boot ] && read -r boot </run/boot
printf '%s %s %s fabric %s %s\n' "$EPOCHREALTIME" "$HOSTNAME" "$boot" "$target" "$action" >>"$outside/ledger"
