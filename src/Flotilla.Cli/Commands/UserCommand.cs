using System.CommandLine;
using System.Globalization;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Redis;
using Flotilla.Server;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla user</c>.</summary>
internal sealed class UserCommand : CliCommand
{
    private static readonly Flag<string> Out = new(
        "--out", "FILE", "token: write the token into this file, which only you can read", Readers.SomeText);

    private static readonly Flag<TimeSpan> Ttl = new(
        "--ttl", "TIME", "token: it ends by itself after this time", Readers.Time(TimeSpan.FromSeconds(1), TimeSpan.FromDays(36500)));

    private static readonly Flag<RedisDatabase?> Database = new(
        "--redis-database", "NAME", "set: the user's Redis connections get this database as number 0; 0 ends that [default: as before]",
        Readers.Database);

    private static readonly Toggle KeepNewest = new("--keep-newest", "revoke: the newest token stays valid");

    private static readonly Toggle Certificates = new(
        "--certificates", "revoke: also refuse every certificate of the user that was made until now");

    private const string None = "none";

    private readonly Argument<string> _step = new("STEP") { Description = "list, set, token, revoke or remove" };
    private readonly Argument<string?> _name = new("NAME") { Description = "The user", Arity = ArgumentArity.ZeroOrOne };
    private readonly Argument<string[]> _permissions = new("RIGHT")
    {
        Description = "set: all rights that the user has from now on. read=PREFIX, write=PREFIX (also reads), backup, operate or admin; "
            + "without a prefix, read= and write= are for all keys. channels=PREFIX or no-channels limits the Redis channels. "
            + "none: only the state of the cluster, which every user sees",
        Arity = ArgumentArity.ZeroOrMore,
    };

    public UserCommand()
        : base(
            "user",
            "Manages the users of a cluster, their rights, and the tokens with which programs sign in.",
            "flotilla user list", "users, rights, and how many tokens each has",
            "flotilla user set ann read= write=orders/", "may read everything, and write below orders/",
            "flotilla user set prometheus none", "sees only the state of the cluster and its metrics",
            "flotilla user set nightly backup", "may only take backups",
            "flotilla user set chat write=chat: channels=chat:", "has only the keys and Redis channels that begin with chat:",
            "flotilla user set shop 'write={redis:shop}' --redis-database shop", "has a Redis database of its own",
            "flotilla user token ann > ann.token", "a new token; earlier ones stay valid",
            "flotilla user token ann --ttl 90d", "ends by itself after 90 days",
            "flotilla user revoke ann", "ends all tokens of ann",
            "flotilla user revoke ann --keep-newest", "ends the earlier ones, once programs use the newest",
            "flotilla user remove ann", "ends all rights of ann")
    {
        Add(_step);
        Add(_name);
        Add(_permissions);
        Use(Database, Out, Ttl, KeepNewest, Certificates);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var step = invocation.Argument(_step)!;
        var (name, permissions) = (invocation.Argument(_name), invocation.Argument(_permissions) ?? []);
        if (step is not ("list" or "set" or "token" or "revoke" or "remove"))
        {
            throw new UsageException($"there is no user command '{step}': list, set, token, revoke or remove");
        }

        if (string.IsNullOrEmpty(name) != step is "list" || permissions.Length > 0 != step is "set")
        {
            throw new UsageException(step switch
            {
                "list" => "list takes no name: flotilla user list",
                "set" => "a name and at least one right are needed: flotilla user set NAME RIGHT…, or none",
                _ => $"one name is needed: flotilla user {step} NAME",
            });
        }

        if ((invocation.Has(Out) || invocation.Has(Ttl)) && step is not "token")
        {
            throw new UsageException($"{(invocation.Has(Out) ? Out.Name : Ttl.Name)} belongs to: flotilla user token NAME");
        }

        if (invocation.Has(Database) && step is not "set")
        {
            throw new UsageException($"{Database.Name} belongs to: flotilla user set NAME RIGHT…");
        }

        var (keepsNewest, certificates) = (invocation.Get(KeepNewest), invocation.Get(Certificates));
        if ((keepsNewest || certificates) && step is not "revoke")
        {
            throw new UsageException($"{(keepsNewest ? KeepNewest : Certificates).Name} belongs to: flotilla user revoke NAME");
        }

        // A word of its own: a right that somebody forgot to type must not end all others.
        var sent = permissions is [None] ? [] : Array.ConvertAll(permissions, PermissionOf);
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        return step switch
        {
            "list" => await ListAsync(invocation, client),
            "set" => await SetAsync(invocation, client, name!, sent),
            "token" => await TokenAsync(invocation, client, name!),
            "revoke" => End(
                invocation, await client.RevokeTokensAsync(name!, keepsNewest, certificates, invocation.Shell.Stop),
                $"{(keepsNewest ? "the earlier" : "all")} tokens of {name} have ended"
                    + (certificates ? ", and its certificates are refused: make a new one with flotilla cert user" : "")),
            _ => End(invocation, await client.RemoveUserAsync(name!, invocation.Shell.Stop), $"{name} is removed"),
        };
    }

    /// <summary>A right as the server reads it: <c>read a/</c> for <c>read=a/</c>.</summary>
    private static string PermissionOf(string text) => text.Split('=', 2) switch
    {
        [("read" or "write" or "channels") and var what, var prefix] => prefix.Length > 0 ? $"{what} {prefix}" : what,
        ["no-channels" or "backup" or "operate" or "admin"] => text,
        ["channels"] => throw new UsageException("'channels' needs a prefix: channels=chat:, or channels= for all channels"),
        ["read" or "write"] => throw new UsageException($"'{text}' needs a prefix: {text}=orders/, or {text}= for all keys"),
        _ => throw new UsageException(
            $"'{text}' is no right: read=PREFIX, write=PREFIX, channels=PREFIX, no-channels, backup, operate, admin, "
                + "or none alone is needed"),
    };

    private static string PermissionsOf(IReadOnlyCollection<string> permissions) =>
        permissions.Count == 0 ? None : string.Join(", ", permissions);

    private static async Task<int> ListAsync(Invocation invocation, FlotillaClient client)
    {
        var result = await client.UsersAsync(invocation.Shell.Stop);
        if (result.Document is not { Users: not null } found)
        {
            return Explain(invocation, result.Outcome, result.Error);
        }

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(invocation.Shell.Out, found);
            return ExitCode.Done;
        }

        var mayEnd = found.Users.Any(static user => user.Ends is not null);
        var hasDatabases = found.Users.Any(static user => user.RedisDatabase is not null);
        string[] columns = mayEnd ? ["user", "rights", "tokens", "ends"] : ["user", "rights", "tokens"];
        var grid = new Grid("users", hasDatabases ? [.. columns, "Redis database"] : columns);
        foreach (var user in found.Users)
        {
            string[] cells = [user.Name, PermissionsOf(user.Rights), user.Tokens.ToString(CultureInfo.InvariantCulture)];
            cells = mayEnd ? [.. cells, string.Join(", ", (user.Ends ?? []).Select(static end => end ?? "never"))] : cells;
            grid.Add(hasDatabases ? [.. cells, user.RedisDatabase ?? "-"] : cells);
        }

        grid.Write(invocation.Shell);
        return ExitCode.Done;
    }

    private static async Task<int> SetAsync(Invocation invocation, FlotillaClient client, string name, string[] permissions)
    {
        var database = invocation.TryGet(Database, out var given) ? given?.Name ?? "0" : null;
        var result = await client.SetUserAsync(name, new RightsDocument(permissions) { RedisDatabase = database }, invocation.Shell.Stop);
        if (result.Document is not { Rights: not null } user)
        {
            return Explain(invocation, result.Outcome, result.Error);
        }

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(invocation.Shell.Out, user);
        }
        else
        {
            var more = user.RedisDatabase is null ? "" : $"; Redis database {user.RedisDatabase}";
            invocation.Shell.Out.WriteLine(Printable.Field($"{user.Name}: {PermissionsOf(user.Rights)}{more}"));
        }

        if (given is not null && user.RedisDatabase is null)
        {
            await invocation.Shell.Err.WriteLineAsync("The database is not set, since that node is of an earlier release: upgrade first.");
            return ExitCode.Failed;
        }

        return ExitCode.Done;
    }

    private static async Task<int> TokenAsync(Invocation invocation, FlotillaClient client, string name)
    {
        // A token that can't be stored would be lost, so the file comes first.
        var path = invocation.TryGet(Out, out var given) ? given : null;
        using var file = path is null ? null : new WholeFile(path, isSecret: true);
        var result = invocation.TryGet(Ttl, out var life)
            ? await client.AddTokenAsync(name, life, invocation.Shell.Stop)
            : await client.AddTokenAsync(name, invocation.Shell.Stop);
        if (result.Document is not { Token: not null } made)
        {
            return Explain(invocation, result.Outcome, result.Error);
        }

        try
        {
            Deliver(invocation, made, file);
        }
        catch (IOException problem)
        {
            await invocation.Shell.Err.WriteLineAsync(
                $"flotilla: {name} has a new token, but it could not be stored: {problem.Message} Make another, change your programs "
                + $"over, and run flotilla user revoke {name} --keep-newest.");
            return ExitCode.Failed;
        }

        await invocation.Shell.Err.WriteLineAsync(
            $"{path ?? "This"} is a new token of {name}, and is never shown again. Programs send it as Authorization: Bearer TOKEN, "
            + $"and flotilla with --token-file. {(made.Ends is { } end ? $"It ends at {end}. " : "")}Earlier tokens stay valid.");
        if (invocation.Has(Ttl) && made.Ends is null)
        {
            await invocation.Shell.Err.WriteLineAsync(
                $"It never ends, since that node is of an earlier release: flotilla user revoke {name}, and try again after the upgrade.");
            return ExitCode.Failed;
        }

        return ExitCode.Done;
    }

    private static void Deliver(Invocation invocation, TokenDocument made, WholeFile? file)
    {
        if (file is not null)
        {
            file.Save(made.Token + "\n");
            return;
        }

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(invocation.Shell.Out, made);
        }
        else
        {
            invocation.Shell.Out.WriteLine(made.Token);
        }

        invocation.Shell.SyncOut();
    }

    private static int End(Invocation invocation, WriteResult result, string done)
    {
        if (result.Outcome != CallOutcome.Ok)
        {
            return Explain(invocation, result.Outcome, result.Error);
        }

        invocation.Shell.Out.WriteLine(done);
        return ExitCode.Done;
    }

    private static int Explain(Invocation invocation, CallOutcome outcome, CallError? error)
    {
        if (outcome != CallOutcome.NotFound)
        {
            return CommonFlags.Explain(invocation, outcome, error, "flotilla user list shows the rights, and counts the tokens");
        }

        invocation.Shell.Err.WriteLine($"not found: {error?.Message}");
        return ExitCode.NotFound;
    }
}
