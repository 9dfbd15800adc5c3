//! Replays the corpus and mutations of it. The mutations are the same in every run, unless
//! `SYSTOLE_FUZZ_SEED` names another seed. `SYSTOLE_FUZZ_MUTATIONS` sets their number.

use std::os::unix::fs::FileExt;
use std::path::Path;

use membership_base::Rng;
use tests_fuzz::TARGETS;

/// The default number of mutations for each target.
const MUTATIONS: u64 = 300;

/// Tokens of the input languages.
const PIECES: [&str; 24] = [
    "<",
    ">",
    "/",
    "\"",
    "&amp;",
    "&#x0;",
    "=",
    "[",
    "]",
    "(",
    ")",
    "//",
    "@",
    "*",
    "::",
    "-",
    "9",
    "0",
    "99999999999999999999",
    "INFINITY",
    "\n",
    "{",
    "}",
    "id=\"\"",
];

/// Extreme numbers, as fixed-size integers and as postcard encodes them.
const EXTREMES: [&[u8]; 5] = [
    &[0; 8],
    &[0xff; 8],
    &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
    &[0xff, 0xff, 0xff, 0xff, 0x0f],
    &[0x80, 0, 0, 0],
];

fn mutate(rng: &mut Rng, input: &[u8]) -> Vec<u8> {
    let mut data = input.to_vec();
    for _ in 0..=rng.below(4) {
        let at = rng.below(data.len() as u64 + 1) as usize;
        match rng.below(6) {
            0 if at < data.len() => data[at] = rng.below(256) as u8,
            1 if at < data.len() => {
                let end = (at + 1 + rng.below(16) as usize).min(data.len());
                data.drain(at..end);
            }
            2 => {
                let end = (at + rng.below(64) as usize).min(data.len());
                let copy = data[at..end].to_vec();
                let to = rng.below(data.len() as u64 + 1) as usize;
                data.splice(to..to, copy);
            }
            3 => {
                let extreme = EXTREMES[rng.below(EXTREMES.len() as u64) as usize];
                let end = (at + rng.below(extreme.len() as u64 + 1) as usize).min(data.len());
                data.splice(at..end, extreme.iter().copied());
            }
            _ => {
                let piece = PIECES[rng.below(PIECES.len() as u64) as usize];
                data.splice(at..at, piece.bytes());
            }
        }
    }
    data
}

/// The number in an environment variable.
fn setting(name: &str, default: u64) -> u64 {
    let parse = |text: String| text.parse().unwrap_or_else(|_| panic!("{name} is not a number"));
    std::env::var(name).map_or(default, parse)
}

/// The initial inputs of a target: its corpus and the generated ones.
fn inputs(name: &str) -> Vec<Vec<u8>> {
    let mut inputs = tests_fuzz::made(name);
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(name);
    if directory.exists() {
        let entries = std::fs::read_dir(&directory).expect("a directory can be read");
        let mut files: Vec<_> =
            entries.map(|e| e.expect("a directory can be read").path()).collect();
        files.sort();
        inputs.extend(files.iter().map(|file| std::fs::read(file).expect("a file can be read")));
    }
    assert!(!inputs.is_empty(), "{name} has nothing to start from");
    inputs
}

#[test]
fn corpus_and_mutations_pass_all_targets() {
    let seed = setting("SYSTOLE_FUZZ_SEED", 1);
    let mutations = setting("SYSTOLE_FUZZ_MUTATIONS", MUTATIONS);
    // Save the input first, because a stack overflow leaves no other trace.
    let kept = Path::new(env!("CARGO_TARGET_TMPDIR")).join("fuzz-input");
    println!("The failing input is in {}: add it to the target's corpus.", kept.display());
    // Overwrite in place: ext4 flushes a file that is truncated and rewritten.
    let file = std::fs::File::create(&kept).expect("there is room for the input");
    for (name, check) in TARGETS {
        println!("{name}: SYSTOLE_FUZZ_SEED={seed} SYSTOLE_FUZZ_MUTATIONS={mutations}");
        let check = |data: &[u8]| {
            let written = file.write_all_at(data, 0).and_then(|()| file.set_len(data.len() as u64));
            written.expect("there is room for the input");
            check(data);
        };
        let inputs = inputs(name);
        inputs.iter().for_each(|data| check(data));
        let mut rng = Rng::new(seed);
        for _ in 0..mutations {
            let data = &inputs[rng.below(inputs.len() as u64) as usize];
            check(&mutate(&mut rng, data));
        }
    }
}

#[test]
fn enough_seed_inputs_are_generated() {
    for (name, least) in [("ring", 10), ("packet", 10), ("ipmi", 6)] {
        let made = tests_fuzz::made(name).len();
        assert!(made >= least, "{name}: {made} inputs");
    }
}
