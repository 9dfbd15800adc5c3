use super::*;

fn read(text: &str) -> Result<Options, String> {
    Options::read(&RawOptions::from_lines(SPECS, text))
}

#[test]
fn options_mean_the_same_as_with_fence_scsi() {
    let options = read("devices=/dev/sda,/dev/sdb\nport=alpha\nkey_value=hash\naptpl=1").unwrap();
    assert_eq!(options.devices, ["/dev/sda", "/dev/sdb"]);
    assert_eq!((options.plug.as_str(), options.action), ("alpha", Action::Off));
    assert!(options.hashed && options.persistent);
    assert_eq!(read("key=00ef\naction=on").unwrap().key, Some(Key(0xef)));
}

#[test]
fn nodename_takes_precedence_over_plug() {
    for (text, node) in [
        ("nodename=n1\nplug=n1.example", "n1"),
        ("plug=n1.example\nnodename=", "n1.example"),
        // With pcmk_host_argument=nodename and pcmk_host_map.
        ("nodename=n1\nnodename=mapped", "mapped"),
    ] {
        assert_eq!(read(text).unwrap().node, node, "{text}");
    }
}

#[test]
fn wrong_values_are_named() {
    for (text, named) in [
        ("action=reboot", "use off"),
        ("action=fly", "fly"),
        ("key=xyz", "key=xyz"),
        ("key_value=name", "name"),
        ("power_timeout=x", "power_timeout"),
    ] {
        assert!(read(text).unwrap_err().contains(named), "{text}");
    }
    assert!(read("devices=sda").unwrap().check().unwrap_err().contains("sda"));
}
