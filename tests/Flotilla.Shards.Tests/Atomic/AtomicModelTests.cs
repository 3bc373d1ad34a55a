using System.Globalization;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Tests.Harness;
using static Flotilla.Shards.Tests.Harness.Words;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Tests.Atomic;

/// <summary>Random atomic batches against a simple model: a dictionary that is copied before each batch.</summary>
public sealed class AtomicModelTests
{
    private const int Keys = 6;

    [Fact]
    public void Every_batch_does_all_or_nothing_and_says_so()
    {
        var (done, failed) = (0, 0);
        for (var seed = 1UL; seed <= 40; seed++)
        {
            var random = new SplitMix64(seed);
            var (log, records, nowMs) = (new LogOf(), new SortedDictionary<string, Held>(StringComparer.Ordinal), 1000L);
            for (var step = 0; step < 300; step++)
            {
                nowMs += random.Below(20);
                var commands = Enumerable.Range(0, 1 + (int)random.Below(6)).Select(_ => Draw(ref random, records)).ToArray();
                var version = new Version(1, 0, log.Machine.LastApplied.Value + 1, 0);
                var (expected, left) = Expected(commands, records, version, nowMs);
                var answer = log.One(nowMs, Command.Atomic(commands));
                Assert.Equal(expected, Printed(in answer));
                (done, failed) = answer.Code == ResultCode.Ok ? (done + 1, failed) : (done, failed + 1);
                records = left;
                for (var key = 0; key < Keys; key++)
                {
                    var there = log.Machine.Get(B(Name(key)));
                    var held = Find(records, Name(key), nowMs);
                    Assert.Equal((held?.Value ?? "", held?.Version ?? Version.None), (Text(there.Value), there.Version));
                }
            }
        }

        Assert.True(done > 3000 && failed > 3000, $"{done} batches were done, and {failed} failed.");
    }

    private static string Name(int key) => $"{{tag}}{key}";

    private static Command Draw(ref SplitMix64 random, SortedDictionary<string, Held> records)
    {
        var name = Name((int)random.Below(Keys));
        var there = records.GetValueOrDefault(name)?.Version ?? Version.None;
        var expected = random.Chance(0.8) ? there : new Version(1, 0, 1, 7);
        var ttlMs = random.Chance(0.3) ? 1 + random.Below(100) : 0;
        var value = B(random.Chance(0.7) ? $"{random.Below(100)}" : "text");
        return random.Below(9) switch
        {
            0 or 1 => Command.Put(B(name), value, ttlMs),
            2 => Command.PutIfAbsent(B(name), value, ttlMs),
            3 => Command.CompareAndSwap(B(name), expected, value, ttlMs),
            4 => Command.Delete(B(name)),
            5 => Command.CompareAndDelete(B(name), expected),
            6 => Command.Check(B(name), expected),
            _ => Command.Increment(B(name), random.Chance(0.05) ? long.MaxValue : random.Below(9) - 4),
        };
    }

    private static (string Answer, SortedDictionary<string, Held> Left) Expected(
        Command[] commands, SortedDictionary<string, Held> records, Version version, long nowMs)
    {
        var left = new SortedDictionary<string, Held>(records, StringComparer.Ordinal);
        var results = new List<string>();
        for (var place = 0; place < commands.Length; place++)
        {
            var command = commands[place];
            var name = Text(command.Key);
            var there = Find(left, name, nowMs);
            var holds = command.Kind switch
            {
                CommandKind.PutIfAbsent => there is null,
                CommandKind.CompareAndSwap or CommandKind.CompareAndDelete => there is not null && there.Version == command.Expected,
                CommandKind.Check => (there?.Version ?? Version.None) == command.Expected,
                _ => true,
            };
            if (!holds)
            {
                return ($"{ResultCode.VersionMismatch} {there?.Version ?? Version.None} at {place}", records);
            }

            switch (command.Kind)
            {
                case CommandKind.Delete or CommandKind.CompareAndDelete:
                    results.Add(left.Remove(name) && there is not null ? "Ok" : "NotFound");
                    break;
                case CommandKind.Check:
                    results.Add("Ok");
                    break;
                case CommandKind.Increment:
                    var isNumber = Int128.TryParse(there?.Value ?? "0", CultureInfo.InvariantCulture, out var number);
                    number += command.Delta;
                    if (!isNumber || number > long.MaxValue)
                    {
                        return ($"{ResultCode.BadRequest} {Version.None} at {place}", records);
                    }

                    left[name] = new Held($"{number}", version, there?.DueMs ?? 0);
                    results.Add($"Ok {version} {number}");
                    break;
                default:
                    left[name] = new Held(Text(command.Value), version, command.TtlMs == 0 ? 0 : nowMs + command.TtlMs);
                    results.Add($"Ok {version}");
                    break;
            }
        }

        return ($"{ResultCode.Ok} {version}: {string.Join(", ", results)}", left);
    }

    private static string Printed(in CommandResult answer) => AtomicBatch.FailedAt(in answer) is { } place
        ? $"{answer.Code} {answer.Version} at {place}"
        : $"{answer.Code} {answer.Version}: {string.Join(", ", AtomicBatch.ResultsOf(in answer).Select(Printed))}";

    private static string Printed(CommandResult result) =>
        $"{result.Code} {(result.Version.IsNone ? "" : result.Version)} {Text(result.Value)}".TrimEnd();

    private static Held? Find(SortedDictionary<string, Held> records, string name, long nowMs) =>
        records.GetValueOrDefault(name) is { } held && (held.DueMs == 0 || held.DueMs > nowMs) ? held : null;

    private sealed record Held(string Value, Version Version, long DueMs);
}
