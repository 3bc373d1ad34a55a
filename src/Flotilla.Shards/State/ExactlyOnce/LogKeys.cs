using System.Buffers.Text;
using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Flotilla.Shards.Requests;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.ExactlyOnce;

/// <summary>
/// Builds and parses idempotency keys that stay safe across a switch to a leaderless mode (quorum or async). Those modes bypass the log and
/// store no idempotency keys, so after such a switch a retry with an arbitrary key may get no definite answer.
/// <para>These keys have the form <c>flotilla:log:SLOT_EPOCH.MODE_EPOCH:ANYTHING</c>. The two numbers name a <em>stretch</em>: a period in
/// which the slot stays on one shard and its writes go through that shard's log. The write is never executed after its stretch. So a later
/// retry gets either the stored result, or the answer that the write was not executed and never will be.</para>
/// </summary>
/// <remarks>
/// <para>A shard issues these keys while its log serves. Clients that know the stretch can generate them. If the
/// stretch is over, the shard refuses the key and names the current one.</para>
/// <para>A key may name a future stretch, and is then valid until that is over. The answer is definite as long as
/// results are stored: for an hour of log time, or the life that came with the key.</para>
/// <para>Each move raises a slot's epoch, and each start and end of a leaderless period raises the shard's mode epoch. So
/// no later stretch of any shard's log has the same pair for that slot.</para>
/// </remarks>
public static class LogKeys
{
    private const int RandomBytes = 12;

    private static ReadOnlySpan<byte> Prefix => "flotilla:log:"u8;

    /// <summary>Generates a key.</summary>
    /// <param name="stretch">The slot epoch and mode epoch of current writes.</param>
    public static byte[] Draw(Version stretch) => Encoding.ASCII.GetBytes(
        string.Create(
            CultureInfo.InvariantCulture,
            $"flotilla:log:{Text(stretch)}:{Convert.ToHexStringLower(RandomNumberGenerator.GetBytes(RandomBytes))}"));

    /// <summary>
    /// The current stretch from a refusal (<see cref="ResultCode.KeyExpired"/>), as keys contain it:
    /// <c>SLOT_EPOCH.MODE_EPOCH</c>. Null if the refusal names none.
    /// </summary>
    /// <param name="refusal">The version of the refusal.</param>
    public static string? NameOf(Version refusal) => refusal is { Counter: 0, SlotEpoch: > 0 } ? Text(refusal) : null;

    /// <summary>Reads the stretch of a key. False if the key has another form, so that a client has chosen it freely.</summary>
    public static bool TryRead(ReadOnlySpan<byte> key, out Version stretch)
    {
        stretch = default;
        if (!key.StartsWith(Prefix))
        {
            return false;
        }

        key = key[Prefix.Length..];
        if (!Utf8Parser.TryParse(key, out uint slotEpoch, out var read) || read == key.Length || key[read] != '.')
        {
            return false;
        }

        key = key[(read + 1)..];
        if (!Utf8Parser.TryParse(key, out uint modeEpoch, out read) || read == key.Length || key[read] != ':')
        {
            return false;
        }

        stretch = new Version(slotEpoch, modeEpoch, 0, 0);
        return true;
    }

    private static string Text(Version stretch) => string.Create(CultureInfo.InvariantCulture, $"{stretch.SlotEpoch}.{stretch.ModeEpoch}");
}
