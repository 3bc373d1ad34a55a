using System.Globalization;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Server.Http.Compatibility;
using Flotilla.Topology;

namespace Flotilla.Server.Http.Admin;

/// <summary>
/// The fields of a request that changes the cluster, with parsers for the fields that several routes have. If a field is invalid, its
/// parser refuses the form and returns a placeholder, so a route can read all its fields without checking each.
/// </summary>
internal sealed class AdminForm(RouteServices services, HttpExchange exchange, string path, FormFields fields)
{
    private const double MaxWaitSeconds = 30;

    /// <summary>The services of this process.</summary>
    public Served Served => services.Served;

    /// <summary>The request, for a route that reads its method or its body.</summary>
    public HttpExchange Exchange => exchange;

    /// <summary>The raw path of the request.</summary>
    public string Path => path;

    /// <summary>The first reason for which the form was refused; null if it is valid so far.</summary>
    public string? Problem { get; private set; }

    /// <inheritdoc cref="FormFields.this"/>
    public string? this[string name] => fields[name];

    /// <summary>Describes a choice of shards for the audit log.</summary>
    public static string Describe(ShardChoice shards) => shards.Only is { } shard ? $"shard {shard}" : "all shards";

    /// <summary>Refuses the form, unless the reason is null. Always returns null, so that a parser can return the result.</summary>
    public AdminCommand? Refuse(string? reason)
    {
        Problem ??= reason;
        return null;
    }

    /// <summary>
    /// Refuses an invalid value in a field that several routes have, even if this route does not use the field. The invalid value shows
    /// that the client made a mistake, and some changes of the cluster can't be undone.
    /// </summary>
    public void ValidateSharedFields()
    {
        if (fields["nodeid"] is { } name)
        {
            Refuse(NodeRules.NameRefusal(name));
        }

        if (fields["addr"] is { } address)
        {
            Refuse(NodeRules.ReadAddress(address, "addr", out _));
        }

        var shards = Shards();
        var keepsCertificates = fields["revoke"] is null or "false";
        var revokesForAllShards = fields["revoke"] is "true" && shards.Only is null;
        if (!keepsCertificates && !revokesForAllShards)
        {
            Refuse("\"revoke\" is true or false, and only for the removal from all shards.");
        }
    }

    /// <summary>Parses <c>shard</c>, which is a number or <c>all</c>. Without it, the shards of this node are meant.</summary>
    public ShardChoice Shards()
    {
        switch (fields["shard"])
        {
            case null:
                return ShardChoice.Hosted;
            case "all":
                return ShardChoice.All;
            case var text when int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number):
                return ShardChoice.One(new ShardId(number));
            default:
                Refuse("\"shard\" must be the number of a shard, or all.");
                return default;
        }
    }

    /// <summary>Parses <c>nodeid</c>, which the route requires.</summary>
    public NodeId Node(ShardChoice shards)
    {
        if (fields["nodeid"] is not { } name)
        {
            Refuse("\"nodeid\" is needed: the name of the node.");
            return default;
        }

        return NodeNamed(name, shards);
    }

    /// <summary>Parses the name of a node. A process that was started for a single shard also accepts a node's number.</summary>
    public NodeId NodeNamed(string name, ShardChoice shards)
    {
        if (NodeRules.NameRefusal(name) is { } refusal)
        {
            Refuse(refusal);
            return default;
        }

        return new NodeId(NodeNumbers.NameOf(name, services.Options.Single, shards));
    }

    /// <summary>Parses <c>waitSeconds</c>: how long the response may wait for the end of the change.</summary>
    public TimeSpan Timeout()
    {
        if (fields["waitSeconds"] is not { } text)
        {
            return TimeSpan.FromSeconds(MaxWaitSeconds);
        }

        if (double.TryParse(text, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out var seconds)
            && seconds <= MaxWaitSeconds)
        {
            return TimeSpan.FromSeconds(seconds);
        }

        Refuse($"\"waitSeconds\" must be a number from 0 to {MaxWaitSeconds}.");
        return default;
    }
}
