using System.Text;
using Flotilla.Redis;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Quotas;

/// <summary>A size limit for the keys and values under a prefix (docs/operate/quotas.md). Immutable.</summary>
/// <param name="Prefix">The key prefix that the quota covers. A Redis database is a prefix too.</param>
/// <param name="MaxBytes">The limit for the whole cluster.</param>
/// <param name="Evicts">Whether a full quota evicts records, like a cache. Otherwise it rejects writes that add data.</param>
public sealed record Quota(string Prefix, long MaxBytes, bool Evicts)
{
    /// <summary>The longest prefix, in bytes.</summary>
    public const int MaxPrefixBytes = 256;

    /// <summary>The largest limit. Multiplied by the number of slots, it still fits into 64 bits.</summary>
    public const long MostBytes = 256L << 40;

    /// <summary>Why the quota is invalid, as a sentence; null if it is valid.</summary>
    public string? Refusal => this switch
    {
        { MaxBytes: < 1 or > MostBytes } => "A quota has from 1 byte to 256 TiB.",
        { Prefix: "", Evicts: true } => "The empty prefix covers all records, including locks and queues, so it can't evict. "
            + "Name a prefix.",
        _ when Encoding.UTF8.GetByteCount(Prefix) > MaxPrefixBytes => $"The prefix of a quota has up to {MaxPrefixBytes} bytes.",
        _ when CoversSomeDatabases(Encoding.UTF8.GetBytes(Prefix)) =>
            "This prefix ends within the name of a Redis database, and so would cover others too. Name the database with --database.",
        _ => null,
    };

    /// <summary>What messages call the quota of a prefix: <c>"orders/"</c>, or <c>database 3</c>.</summary>
    public static string NameOf(string prefix)
    {
        // The keys of a Redis database begin with a fixed marker, the database's name and a closing brace.
        var length = RedisDatabase.PrefixLength(Encoding.UTF8.GetBytes(prefix));
        if (length == 0)
        {
            return $"\"{prefix}\"";
        }

        var database = $"database {prefix[RedisDatabase.Mark.Length..(length - 1)]}";
        return length == prefix.Length ? database : $"\"{prefix[length..]}\" in {database}";
    }

    private static bool CoversSomeDatabases(ReadOnlySpan<byte> prefix)
    {
        var endsWithinMarker = !prefix.IsEmpty && RedisDatabase.Mark.StartsWith(prefix);
        var endsWithinName = prefix.StartsWith(RedisDatabase.Mark) && !HasTag(prefix);
        return endsWithinMarker || endsWithinName;
    }

    /// <summary>Whether a prefix has a whole hash tag, so that all its keys have one slot.</summary>
    public static bool HasTag(ReadOnlySpan<byte> prefix) => Slot.Hashed(prefix).Length < prefix.Length;
}
