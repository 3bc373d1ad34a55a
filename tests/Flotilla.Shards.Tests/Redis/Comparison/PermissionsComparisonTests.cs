using Flotilla.Redis;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Testing.Servers;

namespace Flotilla.Shards.Tests.Redis.Comparison;

/// <summary>The permissions that commands need, against the ACL of Redis 8.8.</summary>
public sealed class PermissionsComparisonTests
{
    [Fact, Slow]
    public async Task A_key_needs_the_permission_to_write_where_it_does_in_Redis()
    {
        await using var redis = await RealRedis.StartNewAsync();
        await redis.DoAsync("ACL SETUSER ann on +@all %R~* ~own");
        var grammar = new CommandGrammar(seed: 1);
        var replicas = new TwoReplicas();
        var different = new SortedSet<string>(StringComparer.Ordinal);

        var lines = Enumerable.Range(0, 3000).Select(_ => grammar.Next().Words);
        foreach (var words in lines.Where(static words => words.Length < 12))
        {
            var arguments = Batches.ArgumentsOf(string.Join(' ', words));
            var command = DataCommand.Find(arguments[0].Span)!;
            if (!command.Accepts(words.Length) || replicas.Run(arguments).Span[0] == '-')
            {
                continue;
            }

            var keys = command.KeysAmong(arguments);
            foreach (var shared in Enumerable.Range(0, words.Length).Where(keys.Contains))
            {
                var renamed = words.Select((word, at) => keys.Contains(at) ? "own" : word).ToArray();
                renamed[shared] = "shared";
                var line = string.Join(' ', renamed);
                var writes = command.NeededPermissions(Batches.ArgumentsOf(line)).Where(static permission => permission.IsWrite);
                var isAllowed = writes.All(static permission => Words.Text(permission.Prefix) == "own");
                if (isAllowed != (await redis.DoAsync($"ACL DRYRUN ann {line}") == "+OK"))
                {
                    different.Add(command.Name);
                }
            }
        }

        // XREADGROUP takes entries away from other consumers, which the read permission does not allow here.
        Assert.Equal("xreadgroup", string.Join(' ', different));
    }
}
