using System.Text;
using Flotilla.Backup.Reading;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Flags;
using Flotilla.Redis;

namespace Flotilla.Cli.Backups;

/// <summary>The flags of <c>flotilla restore</c> that choose a part of a backup, and its place in the cluster.</summary>
internal static class SelectionFlags
{
    private static readonly Flag<string> Prefix =
        new("--prefix", "TEXT", "Only the records whose keys have this prefix", Readers.SomeText) { IsOnlyTyped = true };
    private static readonly Flag<RedisDatabase?> Database =
        new("--database", "NAME", "Only this Redis database; --prefix applies within it", Readers.Database) { IsOnlyTyped = true };
    private static readonly Flag<string> AsPrefix =
        new("--as-prefix", "TEXT", "Replace the --prefix of each key with this prefix", Readers.SomeText) { IsOnlyTyped = true };
    private static readonly Flag<RedisDatabase?> AsDatabase =
        new("--as-database", "NAME", "Write into this Redis database instead of --database", Readers.Database) { IsOnlyTyped = true };

    /// <summary>All of these flags.</summary>
    public static IReadOnlyList<Flag> All { get; } = [Prefix, Database, AsPrefix, AsDatabase];

    /// <summary>The flags that choose the part, as they were typed.</summary>
    public static string TypedPart(Invocation invocation) => invocation.Typed([Database, Prefix]);

    /// <summary>The selection that the flags describe.</summary>
    public static Selection Read(Invocation invocation)
    {
        var hasDatabase = invocation.TryGet(Database, out var database);
        var prefix = invocation.TryGet(Prefix, out var text) ? text : "";
        if (invocation.TryGet(AsDatabase, out var newDatabase) && !hasDatabase)
        {
            throw new UsageException("--as-database needs --database, which names the database in the backup");
        }

        // A Redis database is stored as a key prefix. Database 0 has no prefix, and its flag's value is null.
        var from = KeyOf(database, prefix);
        var targetDatabase = invocation.Has(AsDatabase) ? newDatabase : database;
        var targetPrefix = invocation.TryGet(AsPrefix, out text) ? text : prefix;
        var to = KeyOf(targetDatabase, targetPrefix);
        if (to.Length == 0 && from.Length > 0)
        {
            throw new UsageException("--as-database 0 needs --as-prefix, or the keys could collide with those of other databases");
        }

        var selectsDatabaseZero = hasDatabase && database is null;
        var keepsKeys = from.AsSpan().SequenceEqual(to);
        return new Selection(from, selectsDatabaseZero, NewPrefix: keepsKeys ? null : to);
    }

    private static byte[] KeyOf(RedisDatabase? database, string key) =>
        RedisDatabase.KeyOf(database?.Prefix ?? default, Encoding.UTF8.GetBytes(key)).ToArray();
}
