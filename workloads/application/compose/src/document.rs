//! The first step: makes one YAML tree of a project's files, with its variables substituted.

pub(crate) mod discovery;
pub(crate) mod env_file;
mod extends;
mod load;
mod merge;
pub(crate) mod naming;
pub(crate) mod paths;
pub(crate) mod values;
pub(crate) mod variables;
pub(crate) mod yaml;

use std::path::{Path, PathBuf};

use common_text::command;

use self::discovery::{Shell, usual_override};
use self::variables::Variables;
use self::yaml::YamlNode;
use crate::input::Options;
use crate::names::plain;

/// The files of a project.
pub struct Files<'a> {
    /// The contents of the first file.
    pub text: &'a str,
    /// The files that override it, in order.
    pub overrides: Vec<PathBuf>,
    /// The base for relative paths.
    pub directory: PathBuf,
    pub variables: Variables,
}

/// A project as one tree.
pub(crate) struct Document {
    pub(crate) name: String,
    pub(crate) compose_name: String,
    pub(crate) root: YamlNode,
    pub(crate) directory: PathBuf,
    pub(crate) variables: Variables,
}

impl<'a> Files<'a> {
    /// Finds what belongs to the Compose file `file`, which contains `text`.
    ///
    /// # Errors
    /// If its `.env` cannot be read.
    pub fn find(
        text: &'a str,
        file: &Path,
        options: &Options,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Files<'a>> {
        Files::find_from(&Shell::of_this_process(), text, file, options, notes)
    }

    pub(crate) fn find_from(
        shell: &Shell,
        text: &'a str,
        file: &Path,
        options: &Options,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Files<'a>> {
        let parent = file.parent().unwrap_or(Path::new("")).to_string_lossy();
        let directory = PathBuf::from(paths::absolute(&shell.directory, &parent));

        // Compose has read the `.env` of the working directory to find the files, and keeps its variables.
        let variables = if options.is_discovered && directory != shell.directory {
            shell.variables(&[&shell.directory, &directory], notes)?
        } else {
            shell.variables(&[&directory], notes)?
        };
        if file != Path::new("-") {
            variables.note_input(file);
        }

        let overrides = match &options.overrides {
            Some(named) => named.clone(),
            None => {
                if variables.get("COMPOSE_FILE").is_some_and(|files| files.contains(':')) {
                    notes.push(
                        "COMPOSE_FILE is ignored, because the command names a file".to_owned(),
                    );
                }
                Vec::from_iter(usual_override(file))
            }
        };

        // The usual override file often has the settings for development.
        if let Some(other) = usual_override(file).filter(|other| overrides == [other.clone()]) {
            notes.push(format!(
                "{} overrides this file; to deploy without it, use {}",
                other.display(),
                command!("systole app deploy -f {}", file.display())
            ));
        }
        Ok(Files { text, overrides, directory, variables })
    }

    /// `is_deployed` tells whether the cluster has an application with a name.
    pub(crate) fn combine(
        self,
        options: &Options,
        is_deployed: &dyn Fn(&str) -> bool,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Document> {
        let Files { text, overrides, directory, mut variables } = self;
        let mut trees = vec![yaml::read(text, notes)?];
        for path in &overrides {
            trees.push(load::parse(path, &variables, notes)?);
        }

        let mut compose_name =
            naming::project_name(&trees, &directory, &variables, options, notes)?;
        let mut name = plain(&compose_name);
        if options.is_discovered
            && !is_deployed(&name)
            && let Some(former) = naming::former_name(&trees, &directory, options)
            && is_deployed(&former)
        {
            notes.push(format!(
                "Compose calls this project {name}, but the application keeps its name {former}; if that is another \
                 project, use --project {name}"
            ));
            compose_name.clone_from(&former);
            name = former;
        }

        variables.known.insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());
        let root = merge::combine(trees, &directory, &variables, notes)?;
        Ok(Document { name, compose_name, root, directory, variables })
    }
}
