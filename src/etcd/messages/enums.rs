//! The enums. Messages hold them as `i32`, because protobuf allows unknown numbers.

use serde::{Deserializer, Serializer};

use crate::json::enums::Names;

/// Defines an enum with its JSON names, and the two functions that `#[serde(with)]` calls.
macro_rules! enumeration {
    ($(#[$doc:meta])* $name:ident = $full_name:literal;
     $($variant:ident = $number:tt $text:literal),*) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
        #[repr(i32)]
        pub enum $name {
            $($variant = $number),*
        }

        impl $name {
            const NAMES: Names = Names { of: $full_name, values: &[$(($number, $text)),*] };

            pub(super) fn serialize<S: Serializer>(number: &i32, to: S) -> Result<S::Ok, S::Error> {
                Self::NAMES.write(*number, to)
            }

            pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<i32, D::Error> {
                from.deserialize_any(Self::NAMES)
            }
        }
    };
}

enumeration! {
    /// The direction in which a range is sorted.
    SortOrder = "etcdserverpb.RangeRequest_SortOrder";
    None = 0 "NONE",
    Ascend = 1 "ASCEND",
    Descend = 2 "DESCEND"
}

enumeration! {
    /// The field by which a range is sorted.
    SortTarget = "etcdserverpb.RangeRequest_SortTarget";
    Key = 0 "KEY",
    Version = 1 "VERSION",
    Create = 2 "CREATE",
    Mod = 3 "MOD",
    Value = 4 "VALUE"
}

enumeration! {
    /// How a field must compare with the operand.
    CompareResult = "etcdserverpb.Compare_CompareResult";
    Equal = 0 "EQUAL",
    Greater = 1 "GREATER",
    Less = 2 "LESS",
    NotEqual = 3 "NOT_EQUAL"
}

enumeration! {
    /// The field that is compared.
    CompareTarget = "etcdserverpb.Compare_CompareTarget";
    Version = 0 "VERSION",
    Create = 1 "CREATE",
    Mod = 2 "MOD",
    Value = 3 "VALUE",
    Lease = 4 "LEASE"
}

enumeration! {
    /// The kind of a change.
    EventType = "mvccpb.Event_EventType";
    Put = 0 "PUT",
    Delete = 1 "DELETE"
}

enumeration! {
    /// A kind of event that a watch leaves out.
    FilterType = "etcdserverpb.WatchCreateRequest_FilterType";
    NoPut = 0 "NOPUT",
    NoDelete = 1 "NODELETE"
}

enumeration! {
    /// What to do with alarms.
    AlarmAction = "etcdserverpb.AlarmRequest_AlarmAction";
    Get = 0 "GET",
    Activate = 1 "ACTIVATE",
    Deactivate = 2 "DEACTIVATE"
}

enumeration! {
    /// The kind of an alarm.
    AlarmType = "etcdserverpb.AlarmType";
    None = 0 "NONE",
    NoSpace = 1 "NOSPACE",
    Corrupt = 2 "CORRUPT"
}

enumeration! {
    /// What a permission allows.
    PermissionType = "authpb.Permission_Type";
    Read = 0 "READ",
    Write = 1 "WRITE",
    ReadWrite = 2 "READWRITE"
}

/// The JSON form of a watch's filters, the only list of enums.
pub(super) mod filters {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::FilterType;
    use crate::json::fields::list;

    #[derive(Serialize, Deserialize)]
    struct Filter(#[serde(with = "FilterType")] i32);

    pub(crate) fn serialize<S: Serializer>(filters: &[i32], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(filters.iter().copied().map(Filter))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<i32>, D::Error> {
        Ok(list(from)?.into_iter().map(|Filter(number)| number).collect())
    }
}
