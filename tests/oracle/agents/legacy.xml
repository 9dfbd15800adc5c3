<?xml version="1.0"?>
<resource-agent name="legacy" version="1.0">
  <version>1.0</version>
  <longdesc lang="en">Records its calls. It follows OCF 1.0.</longdesc>
  <shortdesc lang="en">Records its calls</shortdesc>
  <parameters>
    <parameter name="fixed" unique="1"><content type="string"/></parameter>
    <parameter name="live"><content type="string"/></parameter>
    <parameter name="scores" unique="1"><content type="boolean"/></parameter>
  </parameters>
  <actions>
    <action name="start" timeout="20s"/>
    <action name="stop" timeout="20s"/>
    <action name="monitor" timeout="20s"/>
    <action name="promote" timeout="20s"/>
    <action name="demote" timeout="20s"/>
    <action name="notify" timeout="20s"/>
    <action name="migrate_to" timeout="20s"/>
    <action name="migrate_from" timeout="20s"/>
    <action name="reload" timeout="20s"/>
    <action name="meta-data" timeout="20s"/>
  </actions>
</resource-agent>
