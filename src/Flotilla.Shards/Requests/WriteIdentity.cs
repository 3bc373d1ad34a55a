using Flotilla.Primitives;
using Flotilla.Raft;

namespace Flotilla.Shards.Requests;

/// <summary>
/// Identifies a write across its retries, so that it takes effect only once. It also carries the arguments of the commands that open and
/// close sessions. It is separate from <see cref="Command"/>, so that a plain command needs only a null reference.
/// <para>In the modes that use the log, a write is identified by a session and a sequence number, or by an idempotency key. In the
/// leaderless <em>register modes</em> (quorum and async), it is identified by its <em>name</em>: a version that a replica assigns
/// (<em>draws</em>) in advance. A name is valid for one <em>register epoch</em>, an uninterrupted period in such a mode.</para>
/// </summary>
public closed record WriteIdentity
{
    /// <summary>A write that belongs to a session (RIFL: Lee et al., SOSP 2015).</summary>
    /// <param name="Session">Opened by a <see cref="CommandKind.OpenSession"/> of this shard, or of <paramref name="Origin"/>.</param>
    /// <param name="Sequence">The number of the write within the session, the same for all its attempts. Any order, gaps
    /// allowed; not below <paramref name="Mark"/>.</param>
    /// <param name="Mark">The client has the results of all sequences below this one and will never ask for them again.</param>
    /// <param name="IsRetry">An earlier attempt may have been executed. So a refusal says something about this attempt only.</param>
    /// <param name="Origin">The group that opened the session, if the key's slot has moved since; none for the shard
    /// that receives the write.</param>
    public sealed record InSession(
        SessionId Session, ulong Sequence, ulong Mark, bool IsRetry = false, GroupId Origin = default) : WriteIdentity;

    /// <summary>A write under a key that its client chose. The same key and command are executed once within the key's life.</summary>
    /// <param name="Key">1 to <see cref="MaxKeyBytes"/> bytes. The memory must stay valid as long as that of the command's key.</param>
    /// <param name="Terms">How long keys are kept and how many bytes they may take. The replica that proposes sets
    /// them. A client can only request a shorter life, above 0.</param>
    /// <param name="UntilMs">
    /// The end time: the write is executed only before this wall time of the shard, and its result is kept until then. So a later
    /// attempt is refused and never executes the write again. In milliseconds since the Unix epoch, within the key's
    /// life. 0 for none: then an attempt after the key's life executes the write again.
    /// </param>
    public sealed record ByKey(ReadOnlyMemory<byte> Key, KeyTerms Terms = default, long UntilMs = 0) : WriteIdentity
    {
        /// <summary>The longest key, in bytes.</summary>
        public const int MaxKeyBytes = 255;

        /// <summary>
        /// The client retries because it does not know the outcome. If the result is still stored, it is the answer,
        /// even after the key's life. Not part of the log.
        /// </summary>
        public bool IsRetry { get; init; }

        /// <summary>The wall time that <see cref="UntilMs"/> is compared with at a log time.</summary>
        internal long WallTimeAt(long logTimeMs, ShardTime time) => time.WallTimeForKey(UntilMs, Terms.LifeMs, logTimeMs);
    }

    /// <summary>
    /// A retry of a put or a delete for which a register mode returned an unclear answer. All attempts are the same
    /// write while the register epoch lasts in which the first one began. Retries never go into a log.
    /// </summary>
    /// <remarks>
    /// <see cref="ResultCode.InOtherMode"/> is definite: no attempt under this name took effect, or ever will.
    /// <see cref="ResultCode.SessionExpired"/> means that the epoch is over and the outcome is no longer known.
    /// </remarks>
    /// <param name="Name">The name of the write, from the unclear answer (<see cref="Reason.Unclear"/>).</param>
    public sealed record SameWrite(Registers.RegisterName Name) : WriteIdentity;

    /// <summary>
    /// A first attempt for the shard's registers only: the answer is <see cref="ResultCode.InOtherMode"/> while no epoch runs. So a gateway
    /// with outdated information about the shard never puts a write without a name into its log. Every refusal is definite. After an
    /// unclear answer, the gateway retries with <see cref="SameWrite"/>.
    /// </summary>
    /// <param name="Name">The name of the write, from <see cref="NameWanted"/>; null if the replica draws one.</param>
    public sealed record ByRegister(Registers.RegisterName? Name = null) : WriteIdentity;

    /// <summary>
    /// Only draws a name for a put or a delete, so that the write can be retried even if its coordinator dies. Nothing
    /// is stored, so every answer is definite. <see cref="ResultCode.Ok"/> comes with the name
    /// (<see cref="CommandResult.DrawnName"/>), which is valid during the epoch.
    /// </summary>
    public sealed record NameWanted : WriteIdentity;

    /// <summary>The argument of <see cref="CommandKind.OpenSession"/>.</summary>
    /// <param name="Terms">The terms of the session; set by the replica that proposes.</param>
    public sealed record Opening(SessionTerms Terms = default) : WriteIdentity;

    /// <summary>The argument of <see cref="CommandKind.CloseSession"/>.</summary>
    /// <param name="Session">The session to close.</param>
    public sealed record Closing(SessionId Session) : WriteIdentity;
}

/// <summary>
/// Identifies a session within its shard's group for ever, by the position in the log of the command that opened it. Ordered by age.
/// </summary>
/// <param name="Index">The entry's index.</param>
/// <param name="Offset">The command's offset in the entry, from 0.</param>
public readonly record struct SessionId(LogIndex Index, uint Offset) : IComparable<SessionId>
{
    /// <summary>
    /// The session that an <see cref="CommandKind.OpenSession"/> with this result opened. The code must be <see cref="ResultCode.Ok"/>.
    /// </summary>
    public static SessionId Of(in CommandResult opened) =>
        opened.Code == ResultCode.Ok
            ? new SessionId(new LogIndex(opened.Version.Counter), checked((uint)opened.Version.Sub))
            : throw new ArgumentException($"No session was opened: {opened.Code}.", nameof(opened));

    /// <inheritdoc/>
    public int CompareTo(SessionId other)
    {
        var byIndex = Index.CompareTo(other.Index);
        return byIndex != 0 ? byIndex : Offset.CompareTo(other.Offset);
    }

    /// <inheritdoc/>
    public override string ToString() => $"s{Index}.{Offset}";
}

/// <summary>
/// The terms of a session. The leader that proposes the session copies them from its options into the log entry, and they hold for
/// the session's whole life. Options may differ between nodes and change at restarts, so replicas that used their own would diverge.
/// </summary>
/// <param name="IdleMs">The session expires when the log time is this far past its last command. Milliseconds, 1 or more.</param>
/// <param name="Window">Sequences this far above the session's mark, or further, are refused. So at most this many
/// results are kept. 1 to <see cref="MaxWindow"/>.</param>
/// <param name="MaxSessions">The session is not opened if the shard has this many. 1 or more.</param>
/// <param name="MaxResults">The session's writes are refused while the shard keeps this many results of all sessions. A
/// result takes about 50 bytes. 1 or more.</param>
public readonly record struct SessionTerms(long IdleMs, int Window, int MaxSessions, int MaxResults)
{
    /// <summary>The largest window.</summary>
    public const int MaxWindow = 1 << 20;

    /// <summary>An hour, 4096 results, 10,000 sessions, and a million results (50 MB) per shard.</summary>
    public static SessionTerms Default { get; } = new(3_600_000, 4096, 10_000, 1_000_000);

    /// <summary>Whether all four terms are within their valid ranges.</summary>
    public bool IsValid => IdleMs > 0 && Window is > 0 and <= MaxWindow && MaxSessions > 0 && MaxResults > 0;
}

/// <summary>The terms of an idempotency key. They are in the log entry for the same reason as <see cref="SessionTerms"/>.</summary>
/// <param name="LifeMs">The key is kept until the log time is this far past its write. Milliseconds, 1 or more.</param>
/// <param name="MaxBytes">A write under a new key is refused if the shard's keys would then take more bytes than this,
/// overhead included. 1 or more.</param>
public readonly record struct KeyTerms(long LifeMs, long MaxBytes)
{
    /// <summary>An hour and 64 MiB per shard: a million keys, or 290 new ones a second.</summary>
    public static KeyTerms Default { get; } = new(3_600_000, 64 << 20);

    /// <summary>Whether both terms are within their valid ranges.</summary>
    public bool IsValid => LifeMs > 0 && MaxBytes > 0;
}
