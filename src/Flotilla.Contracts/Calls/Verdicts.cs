namespace Flotilla.Contracts.Calls;

/// <summary>
/// How an attempt is identified for deduplication, so that a repeated write takes effect only once. Part of the retry rules that the client
/// and the server share; applications do not need this type.
/// </summary>
public enum Naming : byte
{
    /// <summary>A read, which needs no identifier because it is safe to repeat.</summary>
    Read,

    /// <summary>
    /// A write without an identifier, because the shard has no capacity for another session. It is not retried after an unknown outcome.
    /// </summary>
    Plain,

    /// <summary>
    /// A write with an identifier that the sender chose and may replace: a sequence number in a node's session, or an idempotency key that
    /// the client library generated.
    /// </summary>
    Own,

    /// <summary>A write with an idempotency key that the client supplied. Only the client may replace the key.</summary>
    Given,

    /// <summary>
    /// A write in <c>quorum</c> or <c>async</c> mode that stores nothing: it only requests a version, or is rejected because the mode does
    /// not support it.
    /// </summary>
    Drawing,

    /// <summary>
    /// The first attempt of a write in <c>quorum</c> or <c>async</c> mode. It carries a version, or the replica issues one.
    /// </summary>
    Register,

    /// <summary>A retry of a write in <c>quorum</c> or <c>async</c> mode, with the same version as the first attempt.</summary>
    SameWrite,

    /// <summary>A request that opens or closes a session, which is safe to repeat.</summary>
    Housekeeping,
}

/// <summary>
/// Classifies a shard's reply to an attempt, for the decision whether to retry. Part of the retry rules that the client and the server
/// share; applications do not need this type.
/// </summary>
public enum Said : byte
{
    /// <summary>The attempt was executed. Its result is success, not found, a failed condition or a bad request.</summary>
    Result,

    /// <summary>There was no reply, or the attempt may be in a log. It was executed either once or not at all.</summary>
    Nothing,

    /// <summary>The replica cannot execute the attempt now, because there is no leader, no majority or no free disk space.</summary>
    NotNow,

    /// <summary>The key's slot is being moved, or now belongs to another shard, which the reply names.</summary>
    SlotGone,

    /// <summary>The shard has never owned the key's slot.</summary>
    NeverHadSlot,

    /// <summary>
    /// The attempt was made for a shard with a Raft log, but the shard is in <c>quorum</c> or <c>async</c> mode, or the other way round.
    /// The attempt was not and will not be executed.
    /// </summary>
    OtherMode,

    /// <summary>
    /// The write's identifier has expired: its session has ended, or its register epoch (a period in <c>quorum</c> or <c>async</c> mode).
    /// </summary>
    NameExpired,

    /// <summary>The idempotency key has expired, and this attempt was not executed.</summary>
    KeyExpired,

    /// <summary>The idempotency key is for a period of the shard's log that has ended. No attempt was or will be executed.</summary>
    KeySettled,

    /// <summary>
    /// The attempt was rejected because too many requests are waiting, it is too large, or the shard's mode does not support it.
    /// </summary>
    Refused,
}

/// <summary>
/// The action to take after a shard has replied to an attempt. Part of the retry rules that the client and the server share; applications
/// do not need this type.
/// </summary>
public enum Verdict : byte
{
    /// <summary>Return the reply to the client.</summary>
    Answer,

    /// <summary>Repeat the attempt.</summary>
    Again,

    /// <summary>The write may have been executed. Send it again, marked as a retry.</summary>
    InDoubt,

    /// <summary>No attempt with this identifier was or will be executed. Start again with a new identifier.</summary>
    Anew,

    /// <summary>
    /// The write is in doubt, but the shard that replied cannot have executed it. Close the write's session at that shard first. If the
    /// shard then gives the same reply, start again.
    /// </summary>
    Close,

    /// <summary>Give up with an unknown outcome. The write was executed either once or not at all.</summary>
    Lost,
}

/// <summary>
/// The retry rules that decide what the sender of a request does after each reply of a shard. They ensure that a write takes effect at most
/// once, and that its client gets a correct result. The table in docs/internals/write-deduplication.md is generated from them.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>While every attempt was refused before it could be in a log, a refusal applies to the whole write.</item>
/// <item>Once an attempt has ended without a reply, the write is <em>in doubt</em>. The refusal of a later attempt says nothing
/// about the earlier one. Only two kinds of replies count then: the result, which the shard keeps under the write's identifier, and the
/// statement that no attempt was or will be executed.</item>
/// <item>Retries are safe. The shard executes each identifier (<see cref="Naming"/>) only once, and repeats the same result until
/// the sender has acknowledged it. The sender does that only after it has answered the client. The shard refuses attempts that arrive after
/// the acknowledgment.</item>
/// </list>
/// </remarks>
public static class Verdicts
{
    /// <summary>Returns the action to take after a shard's reply.</summary>
    /// <param name="naming">How the attempt was identified for deduplication.</param>
    /// <param name="said">The shard's reply.</param>
    /// <param name="inDoubt">True if an earlier attempt may have been executed.</param>
    public static Verdict Of(Naming naming, Said said, bool inDoubt) => (naming, said) switch
    {
        // The first row that matches applies.
        (Naming.Housekeeping, Said.OtherMode) => Verdict.Answer, // Without a log there are no sessions to open or close.
        (Naming.Read or Naming.Housekeeping or Naming.Drawing, Said.Nothing) => Verdict.Again, // These are safe to repeat.
        (_, Said.Result) => Verdict.Answer,

        // A write got no reply. Without an identifier, a retry could execute it twice, so the client is told that the outcome is unknown.
        (Naming.Plain, Said.Nothing) => Verdict.Answer,
        (_, Said.Nothing) => Verdict.InDoubt,

        // No attempt with this identifier was or will be executed. The sender starts again, unless only the client may replace the key.
        (Naming.Own or Naming.Drawing or Naming.Register or Naming.SameWrite, Said.OtherMode) => Verdict.Anew,
        (Naming.Own, Said.KeySettled) => Verdict.Anew,
        (Naming.Given, Said.KeySettled) => Verdict.Answer,

        // This attempt was refused, but an earlier one may have been executed (rule 2). After an expiry the shard can no longer tell.
        (Naming.Own or Naming.Given or Naming.SameWrite, Said.NameExpired) when inDoubt => Verdict.Lost,
        (Naming.Own or Naming.Given, Said.KeyExpired) when inDoubt => Verdict.Lost,
        (Naming.Own, Said.NeverHadSlot) when inDoubt => Verdict.Close,
        (_, _) when inDoubt => Verdict.Again,

        // No attempt is in doubt, so the refusal applies to the whole write (rule 1).
        (Naming.Own, Said.NameExpired or Said.KeyExpired or Said.SlotGone or Said.NeverHadSlot) => Verdict.Anew,
        (_, Said.NotNow or Said.SlotGone or Said.NeverHadSlot or Said.OtherMode) => Verdict.Again,
        _ => Verdict.Answer,
    };
}
