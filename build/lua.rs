//! Joins a Lua script and the modules that it requires into one text, because Redis has no `require`.
//!
//! This works line by line, so the Lua files follow these conventions:
//!
//! - The module in `lib/own_slot.lua` is called `OwnSlot` everywhere, and only modules have such names.
//! - A file requires it with `local OwnSlot = require('lib.own_slot')`.
//! - The module offers a name with `function OwnSlot.find(` or `OwnSlot.LIMIT =`, without indentation.
//! - Comments have lines of their own, and there are no block comments or multi-line strings.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs;
use std::path::Path;

/// Returns the code of the file `script` in `directory`, preceded by each module that it needs.
pub fn link(directory: &Path, script: &str) -> Result<String, String> {
    let mut linker = Linker {
        directory,
        ancestors: Vec::new(),
        offers: HashMap::new(),
        modules_code: String::new(),
    };
    let code = linker.load(script)?;
    Ok(linker.modules_code + &code)
}

struct Linker<'a> {
    directory: &'a Path,
    /// The files that are being loaded, each of which requires the next.
    ancestors: Vec<String>,
    /// The names that each module offers.
    offers: HashMap<String, BTreeSet<String>>,
    modules_code: String,
}

impl Linker<'_> {
    /// Adds the modules that `file` requires. Returns the file's own code, without the comments and the
    /// indentation, which the server doesn't need.
    fn load(&mut self, file: &str) -> Result<String, String> {
        let source = fs::read_to_string(self.directory.join(file))
            .map_err(|error| format!("cannot read {file}: {error}"))?;
        self.ancestors.push(file.to_owned());

        let mut visible = HashSet::new();
        if let Some(module) = module_in(file) {
            let names = offered_names(&source, &module);
            self.offers.insert(module.clone(), names);
            visible.insert(module);
        }

        let mut code = String::new();
        for (number, line) in (1..).zip(source.lines().map(str::trim)) {
            let with_place = |error: String| format!("{file}:{number}: {error}");

            if let Some((module, required_file)) = parse_require(line) {
                self.require(module, &required_file).map_err(with_place)?;
                visible.insert(module.to_owned());
            } else if !line.is_empty() && !line.starts_with("--") {
                self.check_names(line, &visible).map_err(with_place)?;
                code += line;
                code.push('\n');
            }
        }

        self.ancestors.pop();
        Ok(code)
    }

    /// Adds `module` unless the script already has it. The function around its code keeps its locals private,
    /// and keeps them from counting towards the 200 locals that Lua allows a script.
    fn require(&mut self, module: &str, file: &str) -> Result<(), String> {
        if module_in(file).as_deref() != Some(module) {
            return Err(format!("{file} is not the module {module}"));
        }
        if self.ancestors.iter().any(|ancestor| ancestor == file) {
            return Err(format!("requiring {file} creates a cycle"));
        }

        if !self.offers.contains_key(module) {
            let code = self.load(file)?;

            // Redis builds every module again for each request. Naming the fields lets Lua allocate the
            // module's table once, instead of growing it several times.
            let fields =
                Vec::from_iter(self.offers[module].iter().map(|name| format!("{name}=nil")));
            let table = format!("local {module} = {{{}}}", fields.join(","));
            let code = code.replacen(&format!("local {module} = {{}}"), &table, 1);

            self.modules_code += &format!("local {module} = (function()\n{code}end)()\n");
        }
        Ok(())
    }

    /// Checks each `Module.name` in `line`, because Lua would notice a mistake only when the line runs.
    fn check_names(&self, line: &str, visible: &HashSet<String>) -> Result<(), String> {
        for (module, name) in qualified_names(line) {
            if !visible.contains(module) {
                return Err(format!("{module} is used but not required"));
            }
            if !self.offers[module].contains(name) {
                return Err(format!("{module} does not offer {name}"));
            }
        }
        Ok(())
    }
}

/// Returns the name of the module in `file`, or `None` if the file is a script.
fn module_in(file: &str) -> Option<String> {
    let stem = file.strip_prefix("lib/")?.strip_suffix(".lua")?;
    let words = stem.split('_').map(|word| {
        let (initial, rest) = word.split_at_checked(1)?;
        Some(initial.to_uppercase() + rest)
    });
    words.collect()
}

/// Returns the module that `line` requires, and that module's file.
fn parse_require(line: &str) -> Option<(&str, String)> {
    let (module, rest) = line.strip_prefix("local ")?.split_once(" = require('")?;
    let path = rest.strip_suffix("')")?.replace('.', "/");
    Some((module, format!("{path}.lua")))
}

fn offered_names(source: &str, module: &str) -> BTreeSet<String> {
    let names = source.lines().filter_map(|line| {
        let (defined, _) = match line.strip_prefix("function ") {
            Some(signature) => signature.split_once('(')?,
            None => line.split_once(" = ")?,
        };
        defined.strip_prefix(module)?.strip_prefix('.')
    });
    names.map(str::to_owned).collect()
}

/// Returns both parts of each `Module.name` in `line`.
fn qualified_names(line: &str) -> impl Iterator<Item = (&str, &str)> {
    let is_separator = |character: char| !character.is_alphanumeric() && !"_.".contains(character);

    line.split(is_separator).filter_map(|word| {
        let mut parts = word.split('.');
        let module = parts.next()?;
        let is_module =
            module.starts_with(char::is_uppercase) && module.contains(char::is_lowercase);
        is_module.then_some((module, parts.next()?))
    })
}
