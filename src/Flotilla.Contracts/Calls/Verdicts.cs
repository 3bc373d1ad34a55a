namespace Flotilla.Contracts.Calls;

/// <summary>How an attempt is named, so that repeating it takes effect only once.</summary>
public enum Naming : byte
{
    /// <summary>A read, which may be repeated.</summary>
    Read,

    /// <summary>No name, because the shard has no room for a session. An unclear result is final.</summary>
    Plain,

    /// <summary>
    /// A name that the sender has chosen and may replace: a number in a node's session, or an idempotency key of the client
    /// library.
    /// </summary>
    Own,

    /// <summary>An idempotency key of the client. Only the client may replace it.</summary>
    Given,

    /// <summary>A register write that stores nothing: it requests a version, or is refused because registers do not support it.</summary>
    Drawing,

    /// <summary>The first attempt of a register write, with a version or with one that the replica issues.</summary>
    Register,

    /// <summary>A retry of a register write, with the same version.</summary>
    SameWrite,

    /// <summary>Opens or closes a session. Repeating it is harmless.</summary>
    Housekeeping,
}

/// <summary>A shard's reply to an attempt, as far as it matters for the next step.</summary>
public enum Said : byte
{
    /// <summary>A result of executing it: done, not found, condition not met, or a bad request.</summary>
    Result,

    /// <summary>No reply, or the attempt may be in a log. It was executed once or not at all.</summary>
    Nothing,

    /// <summary>This replica cannot execute it now: there is no leader, no majority or no room on its disk.</summary>
    NotNow,

    /// <summary>The key's slot is being moved, or now belongs to another shard, which the reply names.</summary>
    SlotGone,

    /// <summary>The shard never had the key's slot.</summary>
    NeverHadSlot,

    /// <summary>The shard uses the other kind of replication (log or registers). The attempt was not and will not be executed.</summary>
    OtherMode,

    /// <summary>The session or the register epoch of the write is over.</summary>
    NameExpired,

    /// <summary>The idempotency key has expired, and this attempt was not executed.</summary>
    KeyExpired,

    /// <summary>The part of the log for which the key is valid is over. No attempt was or will be executed.</summary>
    KeySettled,

    /// <summary>This attempt was refused: too many requests wait, it is too large, or the mode does not support it.</summary>
    Refused,
}

/// <summary>The next step after a reply.</summary>
public enum Verdict : byte
{
    /// <summary>Return the reply to the client.</summary>
    Answer,

    /// <summary>Repeat the attempt.</summary>
    Again,

    /// <summary>The write is now in doubt. Repeat it as a retry.</summary>
    InDoubt,

    /// <summary>No attempt with this name was or will be executed. Start again under another name.</summary>
    Anew,

    /// <summary>
    /// The write is in doubt at a shard that cannot have executed it. Close its session there first. If the shard then gives the
    /// same reply, start again.
    /// </summary>
    Close,

    /// <summary>The write remains in doubt: it was executed once or not at all.</summary>
    Lost,
}

/// <summary>
/// What a gateway does after each reply of a shard. With these rules a write takes effect at most once, and its client gets a
/// correct answer. The table in docs/internals/write-deduplication.md is generated from them.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>While every attempt was refused before it could be in a log, a refusal applies to the whole write.</item>
/// <item>Once an attempt has ended without a reply, the write is <em>in doubt</em>. The refusal of a later attempt says nothing
/// about the earlier one. Only two kinds of replies count then: the result, which the shard keeps under the write's name, and the
/// statement that no attempt was or will be executed.</item>
/// <item>Retries are safe. The shard executes each name once, and repeats the same result until this process has moved its mark
/// past it. The process does so only after it has answered the client. The shard refuses later attempts.</item>
/// </list>
/// </remarks>
public static class Verdicts
{
    /// <summary>The next step after a reply.</summary>
    /// <param name="naming">How the attempt was named.</param>
    /// <param name="said">The shard's reply.</param>
    /// <param name="inDoubt">An earlier attempt may have been executed.</param>
    public static Verdict Of(Naming naming, Said said, bool inDoubt) => (naming, said) switch
    {
        (Naming.Housekeeping, Said.OtherMode) => Verdict.Answer, // Without a log there are no sessions to open or close.
        (Naming.Read or Naming.Housekeeping or Naming.Drawing, Said.Nothing) => Verdict.Again,
        (_, Said.Result) => Verdict.Answer,

        (Naming.Plain, Said.Nothing) => Verdict.Answer,
        (_, Said.Nothing) => Verdict.InDoubt,

        (Naming.Own or Naming.Drawing or Naming.Register or Naming.SameWrite, Said.OtherMode) => Verdict.Anew,
        (Naming.Own, Said.KeySettled) => Verdict.Anew,
        (Naming.Given, Said.KeySettled) => Verdict.Answer,

        (Naming.Own or Naming.Given or Naming.SameWrite, Said.NameExpired) when inDoubt => Verdict.Lost,
        (Naming.Own or Naming.Given, Said.KeyExpired) when inDoubt => Verdict.Lost,
        (Naming.Own, Said.NeverHadSlot) when inDoubt => Verdict.Close,
        (_, _) when inDoubt => Verdict.Again,

        (Naming.Own, Said.NameExpired or Said.KeyExpired or Said.SlotGone or Said.NeverHadSlot) => Verdict.Anew,
        (_, Said.NotNow or Said.SlotGone or Said.NeverHadSlot or Said.OtherMode) => Verdict.Again,
        _ => Verdict.Answer,
    };
}
