<cib crm_feature_set="3.20.5" validate-with="pacemaker-4.0" admin_epoch="0" epoch="0" num_updates="0">
  <configuration>
    <crm_config/>
    <nodes/>
    <resources>
      <bundle id="shop-db">
        <instance_attributes id="shop-db-instance_attributes">
          <nvpair id="shop-db.compose.application" name="application" value="shop"/>
          <nvpair id="shop-db.compose.networks" name="networks" value="[{&quot;name&quot;:&quot;shop&quot;,&quot;aliases&quot;:[&quot;db&quot;]}]"/>
          <nvpair id="shop-db.compose.volumes" name="volumes" value="[{&quot;host&quot;:{&quot;path&quot;:&quot;/srv/shop/data&quot;,&quot;seed&quot;:&quot;/var/lib/postgresql/data&quot;,&quot;node&quot;:&quot;alpha&quot;,&quot;since&quot;:0}},{&quot;host&quot;:{&quot;path&quot;:&quot;/srv/shop/data/sub&quot;,&quot;node&quot;:&quot;alpha&quot;,&quot;since&quot;:0}},{&quot;host&quot;:{&quot;path&quot;:&quot;/srv/with space&quot;,&quot;node&quot;:&quot;alpha&quot;,&quot;since&quot;:0}},{&quot;host&quot;:{&quot;path&quot;:&quot;/srv/shop/db_var_cache_db&quot;,&quot;seed&quot;:&quot;/var/cache/db&quot;,&quot;node&quot;:&quot;alpha&quot;,&quot;since&quot;:0}}]"/>
          <nvpair id="shop-db.compose.stop_timeout" name="stop_timeout" value="120"/>
          <nvpair id="shop-db.compose.health_cmd" name="health_cmd" value="pg_isready"/>
          <nvpair id="shop-db.compose.health_interval" name="health_interval" value="5s"/>
          <nvpair id="shop-db.compose.health_timeout" name="health_timeout" value="30s"/>
          <nvpair id="shop-db.compose.health_retries" name="health_retries" value="3"/>
          <nvpair id="shop-db.compose.health_start_timeout" name="health_start_timeout" value="165s"/>
          <nvpair id="shop-db.compose.health_start_period" name="health_start_period" value="0s"/>
        </instance_attributes>
        <meta_attributes id="shop-db-meta_attributes">
          <nvpair id="shop-db-meta_attributes-target-role" name="target-role" value="Stopped"/>
        </meta_attributes>
        <network>
          <port-mapping id="shop-db.port.0" internal-port="5432" port="5432"/>
        </network>
        <podman image="docker.io/library/postgres:17" options="--tmpfs=/tmp:size=1m --no-healthcheck '--volume=/srv/with space:/with space:ro,z'" replicas="1"/>
        <storage>
          <storage-mapping id="shop-db.volume.0" options="Z" source-dir="/srv/shop/data" target-dir="/var/lib/postgresql/data"/>
          <storage-mapping id="shop-db.volume.1" source-dir="/srv/shop/data/sub" target-dir="/sub"/>
          <storage-mapping id="shop-db.volume.3" source-dir="/srv/shop/db_var_cache_db" target-dir="/var/cache/db"/>
          <storage-mapping id="shop-db.volume.4" options="ro" source-dir="/etc/localtime" target-dir="/etc/localtime"/>
        </storage>
      </bundle>
      <primitive id="shop-db-address" class="ocf" provider="systole" type="vip">
        <instance_attributes id="shop-db-address.parameters">
          <nvpair id="shop-db-address.ip" name="ip" value="10.0.0.101"/>
          <nvpair id="shop-db-address.cidr_netmask" name="cidr_netmask" value="24"/>
        </instance_attributes>
        <operations>
          <op id="shop-db-address.monitor" interval="2s" name="monitor"/>
        </operations>
      </primitive>
      <bundle id="shop-migrate">
        <instance_attributes id="shop-migrate-instance_attributes">
          <nvpair id="shop-migrate.compose.application" name="application" value="shop"/>
          <nvpair id="shop-migrate.compose.networks" name="networks" value="[{&quot;name&quot;:&quot;shop&quot;,&quot;aliases&quot;:[&quot;migrate&quot;]}]"/>
          <nvpair id="shop-migrate.compose.volumes" name="volumes" value="[{&quot;runtime&quot;:{&quot;name&quot;:&quot;outside&quot;,&quot;external&quot;:true,&quot;node&quot;:&quot;alpha&quot;}},{&quot;runtime&quot;:{&quot;name&quot;:&quot;own-name&quot;,&quot;node&quot;:&quot;alpha&quot;}},{&quot;runtime&quot;:{&quot;name&quot;:&quot;shop_remote&quot;,&quot;options&quot;:[&quot;--opt=type=nfs&quot;,&quot;--opt=o=addr=192.0.2.1&quot;,&quot;--opt=device=:/export&quot;]}}]"/>
          <nvpair id="shop-migrate.compose.completion" name="completion" value="required"/>
          <nvpair id="shop-migrate.compose.health_start_timeout" name="health_start_timeout" value="3600s"/>
        </instance_attributes>
        <meta_attributes id="shop-migrate-meta_attributes">
          <nvpair id="shop-migrate-meta_attributes-target-role" name="target-role" value="Stopped"/>
        </meta_attributes>
        <podman image="example.org/shop:1" options="--add-host=db:10.0.0.101 --volume=outside:/outside --volume=own-name:/named --volume=shop_remote:/remote:ro" replicas="1" run-command="migrate 'a b'"/>
      </bundle>
      <bundle id="shop-web">
        <instance_attributes id="shop-web-instance_attributes">
          <nvpair id="shop-web.compose.application" name="application" value="shop"/>
          <nvpair id="shop-web.compose.networks" name="networks" value="[{&quot;name&quot;:&quot;shop&quot;,&quot;aliases&quot;:[&quot;web&quot;]}]"/>
          <nvpair id="shop-web.compose.volumes" name="volumes" value="[{&quot;host&quot;:{&quot;path&quot;:&quot;/srv/shop/cache&quot;,&quot;seed&quot;:&quot;/cache&quot;}}]"/>
          <nvpair id="shop-web.compose.drain_period" name="drain_period" value="3s"/>
          <nvpair id="shop-web.compose.health_port" name="health_port" value="80"/>
        </instance_attributes>
        <meta_attributes id="shop-web-meta_attributes">
          <nvpair id="shop-web-meta_attributes-target-role" name="target-role" value="Stopped"/>
        </meta_attributes>
        <network>
          <port-mapping id="shop-web.port.0" internal-port="80" port="8080"/>
        </network>
        <podman image="example.org/shop:1" options="--mac-address=02:00:00:00:00:01 --cap-add=KILL --tmpfs=/run --volume=/anonymous --add-host=db:10.0.0.101 --publish=127.0.0.1:9000:9000 --publish=53:53/udp --publish=7000-7001:7000-7001" replicas="2"/>
        <storage>
          <storage-mapping id="shop-web.volume.0" source-dir="/srv/shop/cache" target-dir="/cache"/>
        </storage>
      </bundle>
    </resources>
    <constraints>
      <rsc_order id="app-shop-db-address.after.shop-db" first="shop-db" kind="Mandatory" then="shop-db-address"/>
      <rsc_colocation id="app-shop-db-address.with.shop-db" rsc="shop-db-address" score="INFINITY" with-rsc="shop-db"/>
      <rsc_location id="app-shop-db.nodes" rsc="shop-db">
        <rule id="app-shop-db.nodes.rule" boolean-op="and" score="-INFINITY">
          <expression id="app-shop-db.nodes.0" attribute="#uname" operation="ne" value="alpha"/>
        </rule>
      </rsc_location>
      <rsc_order id="app-shop-migrate.after.shop-db" first="shop-db" symmetrical="false" then="shop-migrate"/>
      <rsc_order id="app-shop-migrate.after.shop-db.stop" first="shop-migrate" first-action="stop" kind="Optional" symmetrical="false" then="shop-db"/>
      <rsc_location id="app-shop-migrate.nodes" rsc="shop-migrate">
        <rule id="app-shop-migrate.nodes.rule" boolean-op="and" score="-INFINITY">
          <expression id="app-shop-migrate.nodes.0" attribute="#uname" operation="ne" value="alpha"/>
        </rule>
      </rsc_location>
      <rsc_order id="app-shop-web.after.shop-migrate" first="shop-migrate" kind="Optional" then="shop-web"/>
    </constraints>
  </configuration>
  <status/>
</cib>

