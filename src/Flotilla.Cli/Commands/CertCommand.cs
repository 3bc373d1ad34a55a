using System.CommandLine;
using Flotilla.Cli.Certificates;
using Flotilla.Cli.Flags;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Shards;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla cert</c>.</summary>
internal sealed class CertCommand : CliCommand
{
    private const int DaysOfAuthority = 3650;
    private const int DaysOfOthers = 365;

    private static readonly Flag<string> Folder = new("--certs", "DIR", "The folder that holds the CA", Readers.SomeText, "certs");
    private static readonly Flag<int> Days = new(
        "--days", "N", $"Days until the certificate expires [default: {DaysOfOthers}, and {DaysOfAuthority} for a CA]",
        Readers.Number(1, 36_500));

    private readonly Argument<string> _kind = new("KIND") { Description = "ca, node, router or user" };
    private readonly Argument<string[]> _words = new("NAME")
    {
        Description = "The name of the node, router or user. For a node or router, add the host names and IP "
            + "addresses at which others reach it",
        Arity = ArgumentArity.ZeroOrMore,
    };

    public CertCommand()
        : base(
            "cert",
            "Creates the TLS certificates for a cluster. Create the CA first, and then one certificate for each node, router and user. "
                + "To renew a certificate, run the same command again. This command does not need a running cluster.",
            "flotilla cert ca", "creates the CA: certs/ca.crt and certs/ca.key",
            "flotilla cert node n1 kv1.example.com 10.0.0.1", "creates the folder certs/n1, which you copy to the machine of n1",
            "flotilla cert router r1 kv.example.com", "creates the folder certs/r1",
            "flotilla cert user ann", "creates certs/ann.crt and certs/ann.key")
    {
        Add(_kind);
        Add(_words);
        Use(Folder, Days);
    }

    /// <inheritdoc/>
    public override Task<int> RunAsync(Invocation invocation)
    {
        var (kind, words) = (invocation.Argument(_kind), invocation.Argument(_words) ?? []);
        var folder = new CertificateFolder(invocation.Get(Folder));
        var defaultDays = kind is "ca" ? DaysOfAuthority : DaysOfOthers;
        var days = invocation.TryGet(Days, out var given) ? given : defaultDays;
        Secrets.Check(invocation.Shell, folder.AuthorityKey, "key of the CA");

        // For a node or router, the words are its name and at least one host.
        invocation.Shell.Out.WriteLine((kind, words) switch
        {
            ("ca", []) => MakeAuthority(folder, days),
            ("ca", _) => throw new UsageException("a CA has no name: flotilla cert ca"),
            ("node", [var name, _, ..]) => MakeProcess(folder, new Identity(IdentityKind.Node, ValidName(name)), words[1..], days),
            ("router", [var name, _, ..]) => MakeProcess(folder, new Identity(IdentityKind.Router, ValidName(name)), words[1..], days),
            ("node" or "router", _) => throw new UsageException(
                $"a name is needed, and the host names or IP addresses at which others reach it: flotilla cert {kind} NAME HOST…"),
            ("user", [var name]) => MakeUser(folder, ValidName(name), days),
            ("user", _) => throw new UsageException("one name is needed: flotilla cert user NAME"),
            _ => throw new UsageException($"'{kind}' is not a kind of certificate: ca, node, router or user is needed"),
        });
        return Task.FromResult(ExitCode.Done);
    }

    private static string MakeAuthority(CertificateFolder folder, int days)
    {
        var expiry = folder.Begin(days);
        return $"{folder.AuthorityFile} is the new CA, valid until {expiry:yyyy-MM-dd}. Keep its key, ca.key, secret and off the nodes.\n"
            + "Next, for each node: flotilla cert node NAME HOST…";
    }

    private static string MakeProcess(CertificateFolder folder, Identity identity, string[] hosts, int days)
    {
        if (Array.Find(hosts, static host => Uri.CheckHostName(host) == UriHostNameType.Unknown) is { } wrong)
        {
            throw new UsageException($"'{wrong}' is not a host name or IP address; leave out http:// and the port");
        }

        var (path, expiry) = folder.AddProcess(identity, hosts, days);
        return $"{path} holds ca.crt, node.crt and node.key, valid until {expiry:yyyy-MM-dd}.\n"
            + $"Copy this folder to the machine of {identity.Name}. If it is already running, it reloads the files automatically.";
    }

    private static string MakeUser(CertificateFolder folder, string name, int days)
    {
        if (name is "ca")
        {
            throw new UsageException("a user can't have the name ca: that is the file of the CA");
        }

        var (path, expiry) = folder.AddUser(name, days);
        return $"{path} identifies {name} until {expiry:yyyy-MM-dd}; its private key is in the same folder.\n"
            + $"To use it: flotilla status --ca {ShellLine.Word(folder.AuthorityFile)} --cert {ShellLine.Word(path)}";
    }

    // The name becomes the name of a file, too.
    private static string ValidName(string name) => Genesis.IsNodeId(name) && name[0] is not ('.' or '-')
        ? name
        : throw new UsageException(
            $"'{name}' can't be a name: 1 to 64 visible ASCII characters are needed, without , = / or quotes, "
                + "and not starting with . or -");
}
