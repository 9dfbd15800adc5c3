<?xml version="1.0"?>
<resource-agent name="remote" version="1.0">
  <version>1.1</version>
  <longdesc lang="en">The connection to a remote node. The id of the resource is the name of the node.</longdesc>
  <shortdesc lang="en">Connection to a remote node</shortdesc>
  <parameters>
    <parameter name="server">
      <longdesc lang="en">Host name or address of the remote node. By default it is the id of the resource.</longdesc>
      <shortdesc lang="en">Address</shortdesc>
      <content type="string"/>
    </parameter>
    <parameter name="port">
      <longdesc lang="en">TCP port of the remote node's daemon. By default it is PCMK_remote_port, or else 3121.</longdesc>
      <shortdesc lang="en">Port</shortdesc>
      <content type="integer"/>
    </parameter>
    <parameter name="reconnect_interval" reloadable="1">
      <longdesc lang="en">How long to wait after a failed connection before the next attempt. Without it, each cluster node tries once.</longdesc>
      <shortdesc lang="en">Pause before reconnecting</shortdesc>
      <content type="string" default="0"/>
    </parameter>
  </parameters>
  <actions>
    <action name="start" timeout="60s"/>
    <action name="stop" timeout="60s"/>
    <action name="monitor" timeout="30s" interval="60s"/>
    <action name="migrate_to" timeout="60s"/>
    <action name="migrate_from" timeout="60s"/>
    <action name="reload-agent" timeout="60s"/>
    <action name="meta-data" timeout="5s"/>
  </actions>
</resource-agent>
