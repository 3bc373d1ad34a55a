using System.Collections.Immutable;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>
/// The databases of the copy that have had keys in Redis since the command began. A changed key is looked up in each of them, because
/// tracking names no database. Nothing is ever deleted from any other database of Flotilla. Thread-safe.
/// </summary>
internal sealed class FollowedDatabases
{
    private ImmutableHashSet<int> _numbers = [];

    /// <summary>Whether a database is followed.</summary>
    public bool Contains(int database) => Volatile.Read(ref _numbers).Contains(database);

    /// <summary>Follows a database from now on.</summary>
    public void Add(int database) => ImmutableInterlocked.Update(ref _numbers, numbers => numbers.Add(database));

    /// <summary>Adds the databases that have keys now, connects the source to all followed databases, and returns them.</summary>
    public async Task<IReadOnlyCollection<int>> RefreshAsync(RedisSource source)
    {
        foreach (var database in (await source.NonEmptyDatabasesAsync()).Intersect(source.Databases))
        {
            Add(database);
        }

        var followed = Volatile.Read(ref _numbers);
        foreach (var database in followed)
        {
            await source.OpenDatabaseAsync(database);
        }

        return followed;
    }
}
