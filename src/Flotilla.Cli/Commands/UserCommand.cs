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
        "--out", "FILE", "With token: write the token to this file, which only you can read", Readers.SomeText);

    private static readonly Flag<TimeSpan> Ttl = new(
        "--ttl", "TIME", "With token: the token expires after this time", Readers.Time(TimeSpan.FromSeconds(1), TimeSpan.FromDays(36500)));

    private static readonly Flag<RedisDatabase?> Database = new(
        "--redis-database", "NAME",
        "With set: the Redis database that the user's connections see as database 0. The value 0 removes this setting [default: unchanged]",
        Readers.Database);

    private static readonly Toggle KeepNewest = new("--keep-newest", "With revoke: keep the newest token valid");

    private static readonly Toggle Certificates = new(
        "--certificates", "With revoke: also revoke all certificates issued to the user so far");

    private const string None = "none";

    private readonly Argument<string> _step = new("STEP") { Description = "list, set, token, revoke or remove" };
    private readonly Argument<string?> _name = new("NAME") { Description = "The name of the user", Arity = ArgumentArity.ZeroOrOne };
    private readonly Argument<string[]> _permissions = new("PERMISSION")
    {
        Description = "With set: the user's permissions, which replace all previous ones. "
            + "Use read=PREFIX, write=PREFIX (which includes read), backup, operate or admin. "
            + "With an empty prefix, read= and write= apply to all keys. Use channels=PREFIX or no-channels to restrict pub/sub channels. "
            + "Use none to allow only viewing the cluster's status, which every user can do",
        Arity = ArgumentArity.ZeroOrMore,
    };

    public UserCommand()
        : base(
            "user",
            "Manages users, their permissions, and the tokens with which applications authenticate.",
            "flotilla user list", "lists users, their permissions and their number of tokens",
            "flotilla user set ann read= write=orders/", "may read all keys, and write keys that begin with orders/",
            "flotilla user set prometheus none", "may only view the cluster's status and metrics",
            "flotilla user set nightly backup", "may only take backups",
            "flotilla user set chat write=chat: channels=chat:", "may use only the keys and pub/sub channels that begin with chat:",
            "flotilla user set shop 'write={redis:shop}' --redis-database shop", "has a Redis database of its own",
            "flotilla user token ann > ann.token", "creates a token; earlier tokens stay valid",
            "flotilla user token ann --ttl 90d", "creates a token that expires after 90 days",
            "flotilla user revoke ann", "revokes all of ann's tokens",
            "flotilla user revoke ann --keep-newest", "revokes all tokens but the newest, to complete a rotation",
            "flotilla user remove ann", "removes ann and all of ann's permissions")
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
        CheckArguments(step, name, permissions);
        CheckFlags(invocation, step);

        // Removing all permissions needs an explicit word, so that a forgotten argument can't remove them by accident.
        var serverPermissions = permissions is [None] ? [] : Array.ConvertAll(permissions, ToServerSyntax);
        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        return step switch
        {
            "list" => await ListAsync(invocation, client),
            "set" => await SetAsync(invocation, client, name!, serverPermissions),
            "token" => await TokenAsync(invocation, client, name!),
            "revoke" => await RevokeAsync(invocation, client, name!),
            _ => Report(invocation, await client.RemoveUserAsync(name!, invocation.Shell.Stop), $"{name} is removed"),
        };
    }

    private static void CheckArguments(string step, string? name, string[] permissions)
    {
        if (step is not ("list" or "set" or "token" or "revoke" or "remove"))
        {
            throw new UsageException($"there is no user command '{step}': list, set, token, revoke or remove");
        }

        var hasName = !string.IsNullOrEmpty(name);
        var hasPermissions = permissions.Length > 0;
        var needsName = step is not "list";
        var needsPermissions = step is "set";
        if (hasName != needsName || hasPermissions != needsPermissions)
        {
            throw new UsageException(step switch
            {
                "list" => "list takes no name: flotilla user list",
                "set" => "a name and at least one permission are needed: flotilla user set NAME PERMISSION…, or none",
                _ => $"one name is needed: flotilla user {step} NAME",
            });
        }
    }

    /// <summary>Refuses the flags that belong to another step.</summary>
    private static void CheckFlags(Invocation invocation, string step)
    {
        if ((invocation.Has(Out) || invocation.Has(Ttl)) && step is not "token")
        {
            throw new UsageException($"{(invocation.Has(Out) ? Out.Name : Ttl.Name)} applies only to: flotilla user token NAME");
        }

        if (invocation.Has(Database) && step is not "set")
        {
            throw new UsageException($"{Database.Name} applies only to: flotilla user set NAME PERMISSION…");
        }

        if (step is not "revoke" && Array.Find<Toggle>([KeepNewest, Certificates], invocation.Get) is { } revokeFlag)
        {
            throw new UsageException($"{revokeFlag.Name} applies only to: flotilla user revoke NAME");
        }
    }

    private static async Task<int> RevokeAsync(Invocation invocation, FlotillaClient client, string name)
    {
        var keepsNewest = invocation.Get(KeepNewest);
        var revokesCertificates = invocation.Get(Certificates);
        var result = await client.RevokeTokensAsync(name, keepsNewest, revokesCertificates, invocation.Shell.Stop);
        var done = $"{(keepsNewest ? "the earlier" : "all")} tokens of {name} are revoked"
            + (revokesCertificates ? ", and its certificates are refused: make a new one with flotilla cert user" : "");
        return Report(invocation, result, done);
    }

    /// <summary>Converts a permission to the server's syntax: <c>read=a/</c> becomes <c>read a/</c>.</summary>
    private static string ToServerSyntax(string text) => text.Split('=', 2) switch
    {
        [("read" or "write" or "channels") and var what, var prefix] => prefix.Length > 0 ? $"{what} {prefix}" : what,
        ["no-channels" or "backup" or "operate" or "admin"] => text,
        ["channels"] => throw new UsageException("'channels' needs a prefix: channels=chat:, or channels= for all channels"),
        ["read" or "write"] => throw new UsageException($"'{text}' needs a prefix: {text}=orders/, or {text}= for all keys"),
        _ => throw new UsageException(
            $"'{text}' is not a permission: read=PREFIX, write=PREFIX, channels=PREFIX, no-channels, backup, operate, admin, "
                + "or none alone is needed"),
    };

    private static string ShowPermissions(IReadOnlyCollection<string> permissions) =>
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

        var hasExpiringTokens = found.Users.Any(static user => user.Ends is not null);
        var hasDatabases = found.Users.Any(static user => user.RedisDatabase is not null);

        // Scripts read these column names from the tab-separated output. They are the names of the JSON fields.
        string[] columns = hasExpiringTokens ? ["user", "rights", "tokens", "ends"] : ["user", "rights", "tokens"];
        var grid = new Grid("users", hasDatabases ? [.. columns, "Redis database"] : columns);
        foreach (var user in found.Users)
        {
            string[] cells = [user.Name, ShowPermissions(user.Rights), user.Tokens.ToString(CultureInfo.InvariantCulture)];
            if (hasExpiringTokens)
            {
                var expiries = (user.Ends ?? []).Select(static expiry => expiry ?? "never");
                cells = [.. cells, string.Join(", ", expiries)];
            }

            grid.Add(hasDatabases ? [.. cells, user.RedisDatabase ?? "-"] : cells);
        }

        grid.Write(invocation.Shell);
        return ExitCode.Done;
    }

    private static async Task<int> SetAsync(Invocation invocation, FlotillaClient client, string name, string[] permissions)
    {
        // The flag's value 0 is read as null. In the request, "0" removes the user's database, and null leaves it unchanged.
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
            invocation.Shell.Out.WriteLine(Printable.Field($"{user.Name}: {ShowPermissions(user.Rights)}{more}"));
        }

        return ExitCode.Done;
    }

    private static async Task<int> TokenAsync(Invocation invocation, FlotillaClient client, string name)
    {
        // Open the file first, because a token that can't be stored would be lost.
        var path = invocation.TryGet(Out, out var given) ? given : null;
        using var file = path is null ? null : new WholeFile(path, isSecret: true);
        var result = invocation.TryGet(Ttl, out var timeToLive)
            ? await client.AddTokenAsync(name, timeToLive, invocation.Shell.Stop)
            : await client.AddTokenAsync(name, invocation.Shell.Stop);
        if (result.Document is not { Token: not null } token)
        {
            return Explain(invocation, result.Outcome, result.Error);
        }

        try
        {
            Deliver(invocation, token, file);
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
            + $"and flotilla with --token-file. {(token.Ends is { } end ? $"It expires at {end}. " : "")}Earlier tokens stay valid.");
        return ExitCode.Done;
    }

    private static void Deliver(Invocation invocation, TokenDocument token, WholeFile? file)
    {
        if (file is not null)
        {
            file.Save(token.Token + "\n");
            return;
        }

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(invocation.Shell.Out, token);
        }
        else
        {
            invocation.Shell.Out.WriteLine(token.Token);
        }

        invocation.Shell.SyncOut();
    }

    private static int Report(Invocation invocation, WriteResult result, string done)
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
            return CommonFlags.Explain(invocation, outcome, error, "flotilla user list shows the permissions, and counts the tokens");
        }

        invocation.Shell.Err.WriteLine($"not found: {error?.Message}");
        return ExitCode.NotFound;
    }
}
