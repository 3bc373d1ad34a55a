using System.Globalization;
using System.Text;
using Flotilla.Calls;
using Flotilla.Registers;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.ExactlyOnce;

namespace Flotilla.Node.Gateways;

/// <summary>
/// Creates and parses the idempotency keys that a node issues before a write. With such a key a client can retry the write if the node
/// dies.
/// <para>The log modes (raft, sync and chain) store idempotency keys in the shard's log. The register modes (quorum and async) have no log
/// for writes, and treat two attempts as one write if both carry the same version (docs/internals/registers.md). So they accept only issued
/// keys, which contain the version: <c>flotilla:VERSION:EXPIRES_AT_MS:ISSUED_AT_MS:DIGEST</c>.</para>
/// </summary>
/// <remarks>
/// The key also contains a digest of the write. Two writes under one version would leave replicas that differ and believe that they
/// agree. So a key that comes with another write is refused, as in the log modes. The digest is no secret, and does not stop a
/// client from harming its own keys on purpose.
/// </remarks>
internal static class IssuedKeys
{
    private const string Prefix = "flotilla:";
    private const int FieldCount = 4;

    /// <summary>
    /// How long after its issue a key may first be used. The key's version orders the write at the time of issue. So a much later first
    /// attempt would report success, although it loses against the writes that others have made in between.
    /// </summary>
    private const long MaxFirstAttemptDelayMs = 60_000;

    // Long enough for retries, and well within the hour for which the log stores keys, even if its clock differs.
    private const long LogKeyMs = 1_800_000;

    /// <summary>
    /// The limit for the counter of a key's version. Counters follow the wall clock, which is near 2^57, so no node issues a higher one. A
    /// forged counter beyond this limit would leave too few versions for later writes.
    /// </summary>
    private const ulong HighestCounter = 1UL << 60;

    /// <summary>The kinds of keys.</summary>
    public enum Kind
    {
        /// <summary>The client chose the key, or a log mode issued it.</summary>
        Free = 0,

        /// <summary>The key was issued for this write.</summary>
        Name = 1,

        /// <summary>The key was issued for another write.</summary>
        OfAnother = 2,

        /// <summary>The key was issued for this write, but its first attempt comes too late.</summary>
        Late = 3,
    }

    private const string ExpiredAndInDoubt =
        "The shard that issued this Idempotency-Key has changed its mode since, or no longer has the record's slot. "
        + "This request wrote nothing. An earlier attempt that got no response may have written: read the record, "
        + "and then request another key.";

    private const string ExpiredAndUnused =
        "This Idempotency-Key is from a time before the shard changed its mode or got the record's slot. "
        + "Nothing was written under it. Use another key.";

    /// <summary>The message for a <see cref="Kind.Late"/> key.</summary>
    public const string TooLate =
        "This Idempotency-Key was issued more than a minute ago, so later writes of others would win over this one. Nothing was written. "
        + "Request a key right before you write.";

    /// <summary>Makes the answer to a request for a key, or to a write under an issued key.</summary>
    /// <param name="command">The command.</param>
    /// <param name="outcome">Its outcome.</param>
    /// <param name="isRetry">The client retries the write. The answer then tells about the earlier attempt, even if the mode does
    /// not support the command.</param>
    /// <param name="clock">The cluster's time.</param>
    public static Outcome Answer(in Command command, in Outcome outcome, bool isRetry, TimeProvider clock)
    {
        switch (command.WriteIdentity)
        {
            // The client has asked for a key, and a shard in a register mode has chosen the version for the write.
            case WriteIdentity.NameWanted when outcome.Result.DrawnName is { } name:
                var key = string.Create(
                    CultureInfo.InvariantCulture,
                    $"{Prefix}{name.Version}:{name.ExpiresAtMs}:{clock.GetUtcNow().ToUnixTimeMilliseconds()}:{command.Digest():x32}");
                return outcome with { Result = new CommandResult(ResultCode.Ok, default, Encoding.ASCII.GetBytes(key)) };

            // The shard is in a log mode. The key names the shard's current period in that mode (the stretch), and its own expiry.
            case WriteIdentity.NameWanted when outcome.Result.Reason is Reason.OtherPath logMode:
                byte[] logModeKey =
                [
                    .. LogKeys.Draw(logMode.Stretch),
                    .. Encoding.ASCII.GetBytes(
                        string.Create(CultureInfo.InvariantCulture, $";until={clock.GetUtcNow().ToUnixTimeMilliseconds() + LogKeyMs}"))
                ];
                return outcome with { Result = new CommandResult(ResultCode.Ok, default, logModeKey) };

            // The key is from a register mode, which the shard has left. SameWrite marks a retry.
            case WriteIdentity.ByRegister or WriteIdentity.SameWrite when outcome.Code == ResultCode.InOtherMode:
                return outcome with
                {
                    Result = CommandResult.Of(ResultCode.KeyExpired),
                    Detail = command.WriteIdentity is WriteIdentity.SameWrite ? ExpiredAndUnused : ExpiredAndInDoubt,
                };

            // The key is from a stretch that has ended. If there is no present stretch, the shard is in a register mode now.
            case WriteIdentity.ByKey
                when !isRetry && outcome.Result.Reason is Reason.StretchEnded { Present.IsNone: true } && !command.FitsRegisters:
                return outcome with { Result = CommandResult.Of(ResultCode.UnsupportedInMode) }; // Registers never support the command.
            case WriteIdentity.ByKey when outcome.Result.Reason is Reason.StretchEnded:
                return outcome with { Detail = ExpiredAndUnused };
            default:
                return outcome;
        }
    }

    /// <summary>Parses the idempotency key of a write.</summary>
    /// <param name="key">The key.</param>
    /// <param name="command">The write.</param>
    /// <param name="isRetry">The client has sent the write under this key before.</param>
    /// <param name="clock">The cluster's time.</param>
    /// <param name="name">The version in the key, if it was issued in a register mode.</param>
    public static Kind Read(ReadOnlySpan<byte> key, in Command command, bool isRetry, TimeProvider clock, out RegisterName name)
    {
        name = default;
        if (!key.StartsWith("flotilla:"u8))
        {
            return Kind.Free;
        }

        Span<Range> fields = stackalloc Range[FieldCount + 1];
        var text = Encoding.ASCII.GetString(key[Prefix.Length..]).AsSpan();
        if (text.Split(fields, ':') != FieldCount
            || !Data.Version.TryParse(text[fields[0]], out var version) || version.Counter >= HighestCounter
            || !long.TryParse(text[fields[1]], NumberStyles.None, CultureInfo.InvariantCulture, out var expiresAtMs)
            || !long.TryParse(text[fields[2]], NumberStyles.None, CultureInfo.InvariantCulture, out var issuedAtMs)
            || !UInt128.TryParse(text[fields[3]], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var digest))
        {
            return Kind.Free;
        }

        name = new RegisterName(version, expiresAtMs);
        if (digest != command.Digest())
        {
            return Kind.OfAnother;
        }

        var isLate = !isRetry && clock.GetUtcNow().ToUnixTimeMilliseconds() - issuedAtMs > MaxFirstAttemptDelayMs;
        return isLate ? Kind.Late : Kind.Name;
    }
}
