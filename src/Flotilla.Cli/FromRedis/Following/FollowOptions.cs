using Flotilla.Client;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>The flags of <c>copy-redis --follow</c>, and its access to both sides.</summary>
internal sealed class FollowOptions
{
    /// <summary>The command's shell.</summary>
    public required Shell Shell { get; init; }

    /// <summary>Flotilla.</summary>
    public required FlotillaClient Client { get; init; }

    /// <summary>The clock, which has the time of Flotilla's shards.</summary>
    public TimeProvider Time => Client.Options.TimeProvider;

    /// <summary>Makes a source with its own connections, which is not open yet.</summary>
    public required Func<RedisUrl, CopyRetries, RedisSource> NewSource { get; init; }

    /// <summary>Whether Flotilla may have records at the start.</summary>
    public required bool MayOverwrite { get; init; }

    /// <summary>Flotilla's longest key.</summary>
    public required long MaxKeyBytes { get; init; }

    /// <summary>Flotilla's longest value.</summary>
    public required long MaxValueBytes { get; init; }

    /// <summary>By how much two expiry times may differ.</summary>
    public required long ToleranceMs { get; init; }

    /// <summary>The shortest duration of the final check.</summary>
    public required TimeSpan QuietPeriod { get; init; }

    /// <summary>A connection to Redis counts as broken if a reply takes longer.</summary>
    public required TimeSpan RedisTimeout { get; init; }

    /// <summary>How long to retry a call.</summary>
    public required TimeSpan GiveUpAfter { get; init; }

    /// <summary>Makes a reader for the keys of a source.</summary>
    public KeyReader ReaderOf(RedisSource source) => new(source, MaxKeyBytes, MaxValueBytes);

    /// <summary>Makes retries that end with a token instead of with Ctrl-C.</summary>
    public CopyRetries RetriesUntil(CancellationToken stop) => new(Shell, GiveUpAfter) { Stop = stop, Time = Time };
}
