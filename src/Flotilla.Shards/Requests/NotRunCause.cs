namespace Flotilla.Shards.Requests;

/// <summary>Why no command of a batch has run. Sessions store the values, so they are explicit and append-only.</summary>
public enum NotRunCause
{
    /// <summary>The result specifies no cause, as in old entries.</summary>
    Unknown = 0,

    /// <summary>The sender has no memory for the reply, or its session stores too many long ones.</summary>
    NoSpaceForReply = 1,

    /// <summary>The leader did not know a script, or what the script has read has changed since.</summary>
    Script = 2,
}
