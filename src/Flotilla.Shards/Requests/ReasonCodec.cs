using System.Buffers.Binary;
using System.Text;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests;

/// <summary>
/// Encodes a <see cref="Reason"/> in the code, version and value of a result. Sessions store only these three fields, and earlier releases
/// forward only these. The encoding is therefore part of the format, and only this class knows it.
/// <para>Several reasons share one code, and the fields of the version tell them apart. A <em>sentinel</em> is a version that no record can
/// have, with a number in its counter. The <em>name</em> of a write in a leaderless mode is its version and its expiry time.</para>
/// </summary>
internal static class ReasonCodec
{
    public static CommandResult Encode(Reason reason) => reason switch
    {
        Reason.Moved to => new(ResultCode.NotOwner, PlaceOf(to.Epoch, to.Shard, to.Group), default),
        Reason.Moving to => new(ResultCode.SlotMoving, PlaceOf(to.Epoch, to.Shard, to.Group), default),
        Reason.Conflict conflict => new(ResultCode.VersionMismatch, Sentinel(conflict.Floor), default),
        Reason.Busy busy => new(ResultCode.Overloaded, Version.None with { Sub = (ulong)busy.Cause }, default),
        Reason.TooManyRecords limit => new(ResultCode.Overloaded, Version.None with { Counter = (ulong)limit.MaxBytes }, default),
        Reason.FullMemory full => new(ResultCode.Overloaded, default, Encoding.ASCII.GetBytes(full.Nodes)),
        Reason.OverQuota quota => new(ResultCode.Overloaded, Sentinel(quota.NeedsSpace ? 1u : 0u), Encoding.UTF8.GetBytes(quota.Text)),
        Reason.FullDisks full => new(ResultCode.NoSpace, default, Encoding.ASCII.GetBytes(full.Nodes)),
        Reason.NoSpaceHere lack => new(ResultCode.Overloaded, Version.None with { SlotEpoch = lack.NeedsSpace ? 1u : 0u }, default),
        Reason.SilentMember silent => new(ResultCode.ReplicaUnavailable, default, Encoding.ASCII.GetBytes(silent.Node.Value)),
        Reason.ReplicasDiffer => CommandResult.Of(ResultCode.ReplicaUnavailable),
        Reason.Unclear unclear => EncodeName(ResultCode.Indeterminate, unclear.Name),
        Reason.KeyEnded ended => new(ResultCode.KeyExpired, Version.None with { Counter = (ulong)ended.LogTimeMs }, default),
        Reason.StretchEnded ended => new(ResultCode.KeyExpired, ended.Present, default),
        Reason.OtherPath otherPath => new(ResultCode.InOtherMode, otherPath.Stretch, default),
        Reason.NotRun notRun => new(ResultCode.Ok, Sentinel((ulong)notRun.Cause), default),
    };

    public static Reason? Decode(in CommandResult result)
    {
        var version = result.Version;
        return result.Code switch
        {
            ResultCode.NotOwner when !version.IsNone => new Reason.Moved(new(version.SlotEpoch), ShardIn(version), new(version.Sub)),
            ResultCode.SlotMoving when !version.IsNone => new Reason.Moving(new(version.SlotEpoch), ShardIn(version), new(version.Sub)),
            ResultCode.VersionMismatch when IsSentinel(version) => new Reason.Conflict(version.Counter),
            ResultCode.Overloaded when IsSentinel(version) =>
                new Reason.OverQuota(Encoding.UTF8.GetString(result.Value.Span), NeedsSpace: version.Counter > 0),
            ResultCode.Overloaded when version.Counter > 0 => new Reason.TooManyRecords((long)version.Counter),
            ResultCode.Overloaded when version.Sub > 0 => new Reason.Busy((BusyCause)version.Sub),
            ResultCode.Overloaded when !result.Value.IsEmpty => new Reason.FullMemory(TextIn(in result)),
            ResultCode.Overloaded => new Reason.NoSpaceHere(NeedsSpace: version.SlotEpoch > 0),
            ResultCode.NoSpace when !result.Value.IsEmpty => new Reason.FullDisks(TextIn(in result)),
            ResultCode.ReplicaUnavailable when !result.Value.IsEmpty => new Reason.SilentMember(new NodeId(TextIn(in result))),
            ResultCode.ReplicaUnavailable => new Reason.ReplicasDiffer(),
            ResultCode.Indeterminate when DecodeName(in result) is { } name => new Reason.Unclear(name),
            ResultCode.KeyExpired when version.Counter > 0 => new Reason.KeyEnded((long)version.Counter),
            ResultCode.KeyExpired => new Reason.StretchEnded(version),
            ResultCode.InOtherMode => new Reason.OtherPath(version),
            _ => null,
        };
    }

    // A batch that has run has at least one reply. In old entries, a batch that has not run gives no cause.
    public static Reason? DecodeOfBatch(in CommandResult result) => result is { Code: ResultCode.Ok, Value.IsEmpty: true }
        ? new Reason.NotRun(IsSentinel(result.Version) ? (NotRunCause)result.Version.Counter : NotRunCause.Unknown)
        : Decode(in result);

    public static CommandResult EncodeName(ResultCode code, RegisterName name)
    {
        var expiry = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(expiry, name.ExpiresAtMs);
        return new CommandResult(code, name.Version, expiry);
    }

    public static RegisterName? DecodeName(in CommandResult result)
    {
        var isIssuedVersion = !result.Version.IsNone && result.Version.Counter < HybridClock.End;
        if (!isIssuedVersion || result.Value.Length != sizeof(long))
        {
            return null;
        }

        var expiresAtMs = BinaryPrimitives.ReadInt64LittleEndian(result.Value.Span);
        return expiresAtMs >= 0 ? new RegisterName(result.Version, expiresAtMs) : null;
    }

    // Embeds a number in a version that no record can have.
    private static Version Sentinel(ulong number) => Version.Never with { Counter = number };

    private static bool IsSentinel(Version version) => version == Sentinel(version.Counter);

    // Packs a slot's new owner into the fields of a version.
    private static Version PlaceOf(SlotEpoch epoch, ShardId shard, GroupId group) => new(epoch.Value, 0, (ulong)shard.Value, group.Value);

    private static ShardId ShardIn(Version place) => new(checked((int)place.Counter));

    private static string TextIn(in CommandResult result) => Encoding.ASCII.GetString(result.Value.Span);
}
