//! `cargo xtask manual`: the operator's manual and the developers' book as HTML.

use std::path::PathBuf;

use anyhow::anyhow;

use crate::{in_repository, lint, root, run};

const MDBOOK_VERSION: &str = "0.5";

/// Where `manual/book.toml` puts the pages. The developers' book is its subdirectory `developers`.
pub(crate) fn directory() -> PathBuf {
    root().join("target/manual")
}

pub(crate) fn render() -> anyhow::Result<()> {
    let mdbook = lint::find("mdbook", MDBOOK_VERSION);
    let mdbook =
        mdbook.map_err(|need| anyhow!("{need}; 'cargo install mdbook' also installs it"))?;

    // The manual comes first, because mdBook empties its directory, which contains the other book.
    for book in ["manual", "manual/src/developers"] {
        run(in_repository(&mdbook).args(["build", book]))?;
    }

    println!("The manual begins with target/manual/index.html");
    println!("The developers' book begins with target/manual/developers/index.html");
    Ok(())
}
