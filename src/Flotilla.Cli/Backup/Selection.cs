using Flotilla.Redis;

namespace Flotilla.Cli.Backup;

/// <summary>The records that a restore writes. The default is all.</summary>
/// <param name="Prefix">What their keys begin with.</param>
/// <param name="IsShardedDatabase">Only those of Redis database 0: the records that are in no other one.</param>
internal readonly record struct Selection(ReadOnlyMemory<byte> Prefix, bool IsShardedDatabase)
{
    /// <summary>Whether nothing is left out.</summary>
    public bool IsAll => Prefix.IsEmpty && !IsShardedDatabase;

    /// <summary>Whether a key that clients see is among them.</summary>
    public bool Has(ReadOnlySpan<byte> key) => key.StartsWith(Prefix.Span) && !(IsShardedDatabase && RedisDatabase.PrefixLength(key) > 0);
}
