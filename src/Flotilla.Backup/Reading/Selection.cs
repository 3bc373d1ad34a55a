using System.Text;
using Flotilla.Redis;

namespace Flotilla.Backup.Reading;

/// <summary>The records that a restore writes, and the keys that they get. The default is all records, under their own keys.</summary>
/// <param name="Prefix">The prefix of their keys in the backup.</param>
/// <param name="IsShardedDatabase">Selects only Redis database 0, which means the records that are in no other database.</param>
/// <param name="NewPrefix">What replaces <paramref name="Prefix"/> in the cluster; null if the keys are unchanged.</param>
internal readonly record struct Selection(ReadOnlyMemory<byte> Prefix, bool IsShardedDatabase, byte[]? NewPrefix = null)
{
    /// <summary>Whether the restore writes the whole backup as it is.</summary>
    public bool IsAll => Prefix.IsEmpty && !IsShardedDatabase && NewPrefix is null;

    /// <summary>The keys of the cluster that the restore may write: this selection with the new prefix in place of the old one.</summary>
    public Selection Destination => NewPrefix is null ? this : new(NewPrefix, IsShardedDatabase: false);

    /// <summary>Whether a client-visible key is selected.</summary>
    public bool Has(ReadOnlySpan<byte> key)
    {
        if (!key.StartsWith(Prefix.Span))
        {
            return false;
        }

        // The keys of all other Redis databases begin with a prefix that names their database.
        var isInOtherDatabase = IsShardedDatabase && RedisDatabase.PrefixLength(key) > 0;
        return !isInOtherDatabase;
    }

    /// <summary>Whether any selected key could begin with the given prefix.</summary>
    public bool Overlaps(string prefix)
    {
        var bytes = Encoding.UTF8.GetBytes(prefix);
        return Has(bytes) || Prefix.Span.StartsWith(bytes);
    }

    /// <summary>The key that a selected record gets in the cluster.</summary>
    public ReadOnlySpan<byte> NewKeyOf(ReadOnlySpan<byte> key) => NewPrefix is null ? key : (byte[])[.. NewPrefix, .. key[Prefix.Length..]];
}
