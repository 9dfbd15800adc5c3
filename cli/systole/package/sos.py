"""A plugin for `sos report`, whose own plugin for Pacemaker runs only if that package is installed."""

from sos.report.plugins import DebianPlugin, Plugin, RedHatPlugin, UbuntuPlugin


class Systole(Plugin, RedHatPlugin, DebianPlugin, UbuntuPlugin):
    short_desc = "Systole high-availability cluster resource manager"

    plugin_name = "systole"
    profiles = ("cluster",)
    files = ("/usr/sbin/systole",)

    def setup(self):
        self.add_copy_spec("/var/log/pacemaker/pacemaker.log*")
        for unit in ("systole", "systole-remote", "systole-web", "systole-witness"):
            self.add_journal(units=unit)
        self.add_cmd_output(["systole status", "systole health", "crm_mon -1 -A -n -r -t"])

        # The CIB and the scheduler's inputs contain passwords, which only crm_report removes.
        destination = self.get_cmd_output_path(name="crm_report", make=False)
        self.add_cmd_output(
            f"crm_report --sos-mode --as-directory --dest {destination}",
            suggest_filename="crm_report.log",
            chroot=self.tmp_in_sysroot(),
        )
