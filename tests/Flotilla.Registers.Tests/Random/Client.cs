using System.Globalization;
using Flotilla.Linearizability;
using Flotilla.Registers.Tests.Harness;

namespace Flotilla.Registers.Tests.Random;

/// <summary>
/// Sends one request after the other to any replica, and records the outcomes. It may retry an unclear write at another replica, under
/// the same version. For some writes it requests the version first, so it can retry them even if their coordinator dies.
/// </summary>
internal sealed class Client(Simulation world, int number)
{
    /// <summary>The key whose values expire.</summary>
    private const string Expiring = "ttl";

    /// <summary>One popular key, one whose values expire, and some in one slot.</summary>
    public static readonly string[] Keys = ["a", Expiring, "{a}b", "{a}c", "{a}d", "{a}e"];

    private readonly List<(string Key, Data.Version Version)> _acknowledged = [];
    private readonly Dictionary<(Voter, string), Data.Version> _seen = [];
    private SentRequest? _request;
    private ulong _calls;
    private int _values;

    // Tries counts the attempts that may have stored something.
    private sealed record SentRequest(
        CallId Call, Host Host, string Key, string? Value, bool IsRead, long StartUs, RegisterName? Name, int Tries, bool IsNaming = false)
    {
        /// <summary>Whether it lists all keys from this one on.</summary>
        public bool IsScan { get; init; }
    }

    public int Done { get; private set; }

    public int Refused { get; private set; }

    public int Unclear { get; private set; }

    public int Scanned { get; private set; }

    public int Named { get; private set; }

    public static void LogWrite(Simulation world, Action<LogEntry> append)
    {
        var key = Keys[world.Below(Keys.Length)];
        var value = $"log-{world.NowUs}";
        world.History.Add(new Operation("log", OperationKind.Put, key, value, null, world.NowUs, world.NowUs, Outcome.Ok, null, null));
        append(new LogEntry(null, key, value));
    }

    /// <summary>Records the initial state for the checker.</summary>
    public static void Prepare(Simulation world) =>
        world.History.Add(new Operation("start", OperationKind.Put, Expiring, "", null, 0, 0, Outcome.Ok, null, null));

    public void Begin()
    {
        if (world.IsQuiet)
        {
            return;
        }

        // A client has only one request under way.
        if (_request is null)
        {
            var host = world.Hosts[world.Below(world.Hosts.Length)];
            if (host.Replica is not null)
            {
                Request(host);
            }
        }

        world.After(200 + world.Below(5000), Begin);
    }

    public void Answered(CallId call, RegisterAnswer answer)
    {
        if (_request is not { } response || response.Call != call)
        {
            Assert.Fail($"{call} was answered twice.");
            return;
        }

        _request = null;
        switch (answer)
        {
            case RegisterAnswer.Named named:
                Named++;
                Again(response with { IsNaming = false }, named.Name, 0);
                break;
            case RegisterAnswer.Written written:
                _acknowledged.Add((response.Key, written.Version));
                world.Acknowledged(response.Key, written.Version);
                See(response, written.Version);
                Record(response, Outcome.Ok, null);
                break;
            case RegisterAnswer.Found found:
                See(response, found.Item.Stamp.Version);
                Record(response, Outcome.Ok, Text.Of(found.Item.Value));
                break;
            case RegisterAnswer.Absent:
                Record(response, Outcome.Ok, null);
                break;
            case RegisterAnswer.Page page:
                Scanned++;
                Record(response, page);
                break;
            case RegisterAnswer.Indeterminate unclear when response.Tries < 6 && world.Hit(0.7):
                Unclear++;
                Again(response, unclear.Name, response.Tries + 1);
                break;
            case RegisterAnswer.Indeterminate:
                Record(response, Outcome.Unknown, null);
                break;
            default:
                Refused++;
                Record(response, Outcome.Fail, null);
                break;
        }
    }

    /// <summary>Called when a process has exited, which ends the client's request to that process.</summary>
    public void Lost(Host host)
    {
        if (_request is not { } response || response.Host != host)
        {
            return;
        }

        _request = null;
        if (response.IsNaming)
        {
            Record(response, Outcome.Fail, null); // The write stored nothing.
        }
        else if (response.Name is { } name && response.Tries < 6)
        {
            Again(response, name, response.Tries + 1);
        }
        else
        {
            Record(response, Outcome.Unknown, null);
        }
    }

    public void GiveUp()
    {
        if (_request is { } response)
        {
            _request = null;
            Record(response, Outcome.Unknown, null);
        }
    }

    /// <summary>An epoch ended: checks that all its acknowledged writes are in the state.</summary>
    public void CheckAcknowledged(uint modeEpoch)
    {
        foreach (var (key, version) in _acknowledged.Where(a => a.Version.ModeEpoch == modeEpoch))
        {
            world.Acknowledged(key, version);
        }
    }

    private void Request(Host host)
    {
        var key = Keys[world.Below(world.Hit(0.4) ? 1 : world.Hit(0.6) ? 2 : Keys.Length)];
        var isRead = world.Hit(0.55);
        if (isRead && world.Hit(0.2))
        {
            var from = world.Hit(0.5) ? "" : Keys[world.Below(Keys.Length)];
            _request = new SentRequest(NextCall(), host, from, null, true, world.NowUs, null, 0) { IsScan = true };
            var prefix = from.StartsWith('{') && world.Hit(0.5) ? "{a}" : "";
            world.Step(
                host,
                new RegisterInput.Scan(
                    _request.Call, Text.B(from), Text.B(prefix),
                    1 + (int)world.Below(Keys.Length), world.Hit(0.2) ? 1 : 1 << 20, Deadline()));
            return;
        }

        var value = isRead || world.Hit(0.2) ? null : $"{number}-{++_values}";
        _request = new SentRequest(NextCall(), host, key, value, isRead, world.NowUs, null, 0, IsNaming: !isRead && world.Hit(0.4));
        if (isRead)
        {
            world.Step(host, new RegisterInput.Get(_request.Call, Text.B(key), Deadline()));
            return;
        }

        var ttlMs = key == Expiring && value is not null ? 5 + world.Below(100) : 0;
        if (ttlMs > 0)
        {
            // The value may expire at any later time, or never.
            world.History.Add(new Operation(
                $"expiry {value}", OperationKind.CompareAndSwap, key, "", value, world.NowUs, long.MaxValue, Outcome.Unknown, null, null));
        }

        world.Step(host, Write(_request, ttlMs));
    }

    private RegisterInput.Write Write(SentRequest response, long ttlMs) =>
        new(
            response.Call, Text.B(response.Key), response.Value is null, response.Value is null ? default : Text.B(response.Value), ttlMs,
            Deadline(), response.Tries > 0 ? response.Name : null, response.Tries > 0 ? null : response.Name, response.IsNaming);

    private void Again(SentRequest response, RegisterName name, int tries)
    {
        var retry = response with { Call = NextCall(), Name = name, Tries = tries };
        _request = retry;
        world.After(1000 + world.Below(30_000), () =>
        {
            if (_request != retry)
            {
                return;
            }

            var host = world.Hosts[world.Below(world.Hosts.Length)];
            _request = retry with { Host = host };
            if (host.Replica is null)
            {
                _request = null;
                Record(response, tries == 0 ? Outcome.Fail : Outcome.Unknown, null);
            }
            else
            {
                world.Step(host, Write(_request, 0));
            }
        });
    }

    private CallId NextCall() => new((++_calls * (ulong)world.Clients.Length) + (ulong)number);

    private long Deadline() => world.NowUs + 20_000 + world.Below(150_000);

    // Reads at one replica never go back in time, not even in async.
    private void See(SentRequest response, Data.Version version)
    {
        if (response.IsRead)
        {
            var place = (response.Host.Id, response.Key);
            Assert.True(
                _seen.GetValueOrDefault(place).CompareTo(version) <= 0,
                $"{response.Key} at {response.Host.Id}: {Text.Of(version)} after {Text.Of(_seen.GetValueOrDefault(place))}");
            _seen[place] = version;
        }
    }

    // A page counts as a read of each key in its range, also of missing ones.
    private void Record(SentRequest response, RegisterAnswer.Page page)
    {
        var shown = page.Items.ToDictionary(static i => Text.Of(i.Key), StringComparer.Ordinal);
        string[] keys = [.. page.Items.Select(static i => Text.Of(i.Key))];
        Assert.True(keys.SequenceEqual(keys.Order(StringComparer.Ordinal), StringComparer.Ordinal), "A page is in the order of keys.");
        Assert.True(
            keys.All(k => string.CompareOrdinal(k, response.Key) >= 0) && (keys.Length > 0 || !page.More),
            "A page begins where it was asked to, and has an end.");
        var last = page.More ? keys[^1] : null;
        foreach (var key in Keys.Where(
            k => string.CompareOrdinal(k, response.Key) >= 0 && (last is null || string.CompareOrdinal(k, last) <= 0)))
        {
            var read = response with { Key = key };
            if (shown.TryGetValue(key, out var item))
            {
                See(read, item.Stamp.Version);
            }

            Record(read, Outcome.Ok, shown.ContainsKey(key) ? Text.Of(item.Value) : null);
        }
    }

    private void Record(SentRequest response, Outcome outcome, string? read)
    {
        Done += outcome == Outcome.Ok ? 1 : 0;
        if (response.IsRead && outcome != Outcome.Ok)
        {
            return;
        }

        // For the expiring key the checker treats a missing record as an empty value. So an expiry is a compare-and-swap to it.
        var isExpiring = response.Key == Expiring;
        var kind = response.IsRead ? OperationKind.Get : response.Value is null && !isExpiring ? OperationKind.Delete : OperationKind.Put;
        read = isExpiring ? read ?? "" : read;
        world.History.Add(new Operation(
            number.ToString(CultureInfo.InvariantCulture), kind,
            response.Key,
            isExpiring && !response.IsRead ? response.Value ?? "" : response.Value,
            null,
            response.StartUs,
            outcome == Outcome.Unknown ? long.MaxValue : world.NowUs,
            outcome,
            response.IsRead ? read : null,
            response.IsRead ? read is not null : null));
    }
}
