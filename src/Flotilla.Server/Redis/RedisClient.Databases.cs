using Flotilla.Redis;

namespace Flotilla.Server.Redis;

/// <content>Which database the client's commands are about.</content>
internal sealed partial class RedisClient
{
    private static readonly RedisDatabase?[] Numbered =
        [.. Enumerable.Range(0, RedisDatabase.Numbers).Select(static number => RedisDatabase.Named($"{number}"))];

    private (string? Name, RedisDatabase? Database) _authenticated;

    /// <summary>The selected database; null for the sharded key space. Returns the same object until the database changes.</summary>
    public RedisDatabase? Database => DatabaseOf(DatabaseNumber);

    /// <summary>The number that <c>SELECT</c> has chosen. Any thread may read it.</summary>
    public int DatabaseNumber { get; set; }

    /// <summary>Whether the upgrade to databases is finished. Until then, their prefixes have no meaning. Cheap once true.</summary>
    public bool HasDatabases => field = field || Served.Gateway.Status.HasRedisDatabases;

    /// <summary>The number of databases that the client can select.</summary>
    public int DatabaseCount => Ends.IsCluster ? 1 : RedisDatabase.Numbers;

    /// <summary>The user's database, read on first use, because a later change must not split a pipeline or a transaction.</summary>
    private RedisDatabase? UserDatabase
    {
        get
        {
            if (_caller?.User is { } user && user.Name != _authenticated.Name)
            {
                _authenticated = (user.Name, user.RedisDatabase);
            }

            return _authenticated.Database;
        }
    }

    /// <summary>The database that a number means for this client; null for the sharded key space.</summary>
    public RedisDatabase? DatabaseOf(int number) =>
        number > 0 ? Numbered[number] : Ends.IsCluster ? null : UserDatabase ?? _server.Options.Database;

    /// <summary>Returns to the database of a new connection.</summary>
    public void ResetDatabase() => (DatabaseNumber, _authenticated) = (0, default);

    private string? ClusterPortRefusal(RedisCommand entry) => entry.QueriesShards && UserDatabase is { } database
        ? $"ERR user {User} has the database {database.Name}, and the cluster port has only the sharded one: use the port of --resp"
        : null;
}
