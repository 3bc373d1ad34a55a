using Flotilla.Redis;
using static Flotilla.Server.Requests.ElementPage;

namespace Flotilla.Backup.Rebuild;

/// <summary>A command that builds a part of a collection.</summary>
/// <param name="Name">The command's name, with its subcommand if it has one.</param>
/// <param name="Arguments">The arguments after the key.</param>
/// <param name="Options">
/// Arguments at the end that depend on the time or on the release of Redis. A comparison of two collections ignores them.
/// </param>
internal readonly record struct BuildStep(string Name, ReadOnlyMemory<byte>[] Arguments, string Options = "")
{
    /// <summary>Arguments between the name and the key; null for none.</summary>
    public ReadOnlyMemory<byte>[]? BeforeKey { get; init; }

    /// <summary>The expiry time of a hash's field, as the argument of <c>HPEXPIREAT</c>; empty for none.</summary>
    public ReadOnlyMemory<byte> ExpiresAtMs { get; init; }

    /// <summary>The whole command for a key.</summary>
    public ReadOnlyMemory<byte>[] CommandFor(byte[] key) => [.. Words(Name), .. BeforeKey ?? [], key, .. Arguments, .. Words(Options)];

    /// <summary>
    /// The commands that build a copy of a collection under an unused key. There are none if the source no longer exists.
    /// </summary>
    public static IAsyncEnumerable<BuildStep> AllOf(ICollectionSource source)
    {
        return source.Type switch
        {
            RecordType.Stream => StreamSteps.ReadAsync(source),
            RecordType.List => AddEach("RPUSH"),
            RecordType.Set => AddEach("SADD"),
            RecordType.SortedSet => AddEach("ZADD"),
            _ => source.ElementsAsync().Select(static field =>
                new BuildStep("HSET", field[..2]) { ExpiresAtMs = field.ElementAtOrDefault(2) }),
        };

        IAsyncEnumerable<BuildStep> AddEach(string name) => source.ElementsAsync().Select(element => new BuildStep(name, element));
    }
}
