//! Joins the pages of a report. A node ends a page when it is full, and names the `next` one.

use serde_json::Value;

use super::output::Failed;

/// Asks for a report until its `list` is complete, or has `most` rows.
pub(crate) fn joined(
    query: &str,
    list: &str,
    most: usize,
    mut ask: impl FnMut(&str) -> Result<Value, Failed>,
) -> Result<Value, Failed> {
    let separator = if query.contains('?') { '&' } else { '?' };
    let mut rows = Vec::new();
    let mut page = ask(query)?;
    loop {
        rows.append(page[list].as_array_mut().unwrap_or(&mut Vec::new()));
        let next = page.as_object_mut().and_then(|page| page.remove("next"));
        let Some(next) = next.filter(|_| rows.len() < most) else { break };
        let next = next.as_str().map_or_else(|| next.to_string(), str::to_owned);
        page = ask(&format!("{query}{separator}skip={next}"))?;
    }
    if rows.len() > most {
        let surplus = rows.drain(most..).count() as u64;
        page["omitted"] = (page["omitted"].as_u64().unwrap_or(0) + surplus).into();
    }
    page[list] = rows.into();
    Ok(page)
}
