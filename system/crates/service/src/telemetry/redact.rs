//! Keeps secrets out of `Debug` output, which ends up in logs and panic messages.

/// Shows only whether a secret is set.
pub fn secret(secret: &Option<String>) -> Option<&'static str> {
    secret.as_ref().map(|_| "***")
}

/// Implements `Debug` for a struct. A field written as `field: function` is shown through that function.
///
/// Every field must be listed, so a new one does not compile until its author has decided how to show it.
#[macro_export]
macro_rules! redacted_debug {
    ($name:ident { $($field:ident $(: $redact:path)?),+ $(,)? }) => {
        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                let Self { $($field),+ } = self;
                $($(let $field = $redact($field);)?)+
                f.debug_struct(stringify!($name))$(.field(stringify!($field), &$field))+.finish()
            }
        }
    };
}
