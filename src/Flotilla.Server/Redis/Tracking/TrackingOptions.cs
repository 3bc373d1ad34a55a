using System.Text;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Tracking;

/// <summary>The options of <c>CLIENT TRACKING</c>. The errors are those of Redis, and are checked in the same order. Immutable.</summary>
internal sealed record TrackingOptions
{
    private const int MaxPrefixes = 1000;
    private const int MaxPrefixBytes = 1024;
    private const string SwitchAdvice = "before disabling tracking for this client, and then re-enabling it with a different mode.";

    /// <summary>The connection that gets the invalidations (<c>REDIRECT</c>); null if the client gets them itself.</summary>
    public RedisClient? Redirect { get; init; }

    /// <summary>The client is told of all keys with its <see cref="Prefixes"/>, whether it has read them or not (<c>BCAST</c>).</summary>
    public bool IsBroadcast { get; init; }

    /// <summary>A read is tracked only after <c>CLIENT CACHING YES</c>.</summary>
    public bool IsOptIn { get; init; }

    /// <summary>A read is not tracked after <c>CLIENT CACHING NO</c>.</summary>
    public bool IsOptOut { get; init; }

    /// <summary>The client is not told of its own writes.</summary>
    public bool IsNoLoop { get; init; }

    /// <summary>The prefixes for <see cref="IsBroadcast"/>, without the prefix of a database.</summary>
    public IReadOnlyList<byte[]> Prefixes { get; init; } = [];

    /// <summary>Reads the options after <c>ON</c> or <c>OFF</c>. Null if they are invalid; only then does the error apply.</summary>
    public static TrackingOptions? Parse(RedisServer server, RespCommand command, out string error)
    {
        var prefixes = new List<byte[]>();
        var options = new TrackingOptions { Prefixes = prefixes };
        error = DataErrors.Syntax;
        for (var i = 3; i < command.Count && options is not null; i++)
        {
            var word = command[i];
            var hasValue = i + 1 < command.Count;
            if (hasValue && RespArguments.Is(word, "redirect"))
            {
                options = options.WithRedirect(server, command[++i], ref error);
            }
            else if (hasValue && RespArguments.Is(word, "prefix"))
            {
                prefixes.Add(command[++i].ToArray());
            }
            else
            {
                options = options.WithFlag(word);
            }
        }

        return options;
    }

    /// <summary>Why tracking can't be turned on with these options; null if it can.</summary>
    /// <param name="current">The options with which the client tracks already; null if it does not track.</param>
    public string? Refusal(TrackingOptions? current)
    {
        if (!IsBroadcast && Prefixes.Count > 0)
        {
            return "ERR PREFIX option requires BCAST mode to be enabled";
        }

        if (current is not null && current.IsBroadcast != IsBroadcast)
        {
            return $"ERR You can't switch BCAST mode on/off {SwitchAdvice}";
        }

        if (IsBroadcast && (IsOptIn || IsOptOut))
        {
            return "ERR OPTIN and OPTOUT are not compatible with BCAST";
        }

        if (IsOptIn && IsOptOut)
        {
            return "ERR You can't specify both OPTIN mode and OPTOUT mode";
        }

        if ((IsOptIn && current is { IsOptOut: true }) || (IsOptOut && current is { IsOptIn: true }))
        {
            return $"ERR You can't switch OPTIN/OPTOUT mode {SwitchAdvice}";
        }

        return RefusalOfPrefixes(current?.Prefixes ?? []);
    }

    /// <summary>
    /// The options that take effect. As in Redis, earlier prefixes stay, and <c>BCAST</c> without a prefix stands for all keys.
    /// </summary>
    public TrackingOptions AddedTo(TrackingOptions? current)
    {
        List<byte[]> all = [.. current?.Prefixes ?? [], .. Prefixes];
        if (IsBroadcast && Prefixes.Count == 0 && !all.Exists(static prefix => prefix.Length == 0))
        {
            all.Add([]);
        }

        all.Sort(static (a, b) => a.AsSpan().SequenceCompareTo(b));
        return this with { Prefixes = all };
    }

    private static bool Overlap(byte[] a, byte[] b) => a.AsSpan().StartsWith(b) || b.AsSpan().StartsWith(a);

    private static string OverlapError(byte[] prefix, string kind, byte[] other) =>
        $"ERR Prefix '{Encoding.UTF8.GetString(prefix)}' overlaps with {kind} prefix '{Encoding.UTF8.GetString(other)}'. "
        + "Prefixes for a single client must not overlap.";

    private string? RefusalOfPrefixes(IReadOnlyList<byte[]> existing)
    {
        if (existing.Count + Prefixes.Count > MaxPrefixes || Prefixes.Any(static prefix => prefix.Length > MaxPrefixBytes))
        {
            return $"ERR a client can track at most {MaxPrefixes} prefixes of at most {MaxPrefixBytes} bytes each";
        }

        foreach (var (index, prefix) in Prefixes.Index())
        {
            if (existing.FirstOrDefault(other => Overlap(prefix, other)) is { } earlier)
            {
                return OverlapError(prefix, "an existing", earlier);
            }

            if (Prefixes.Skip(index + 1).FirstOrDefault(other => Overlap(prefix, other)) is { } later)
            {
                return OverlapError(prefix, "another provided", later);
            }
        }

        return null;
    }

    private TrackingOptions? WithFlag(ReadOnlyMemory<byte> word) => word switch
    {
        _ when RespArguments.Is(word, "bcast") => this with { IsBroadcast = true },
        _ when RespArguments.Is(word, "optin") => this with { IsOptIn = true },
        _ when RespArguments.Is(word, "optout") => this with { IsOptOut = true },
        _ when RespArguments.Is(word, "noloop") => this with { IsNoLoop = true },
        _ => null,
    };

    private TrackingOptions? WithRedirect(RedisServer server, ReadOnlyMemory<byte> argument, ref string error)
    {
        if (Redirect is not null)
        {
            error = "ERR A client can only redirect to a single other client";
            return null;
        }

        if (!RespInteger.TryParse(argument.Span, out var id))
        {
            error = DataErrors.NotInteger;
            return null;
        }

        if (server.FindClient(id) is not { } target)
        {
            error = "ERR The client ID you want redirect to does not exist";
            return null;
        }

        return this with { Redirect = target };
    }
}
