using Aspire.Hosting.ApplicationModel;
using Flotilla.Local;

namespace Flotilla.Aspire;

/// <summary>A Flotilla node that an app host runs.</summary>
public sealed class FlotillaResource : ExecutableResource, IResourceWithConnectionString
{
    internal FlotillaResource(string name, string folder)
        : base(name, LocalProgram.Host, folder)
    {
    }

    /// <summary>The endpoint of the client and the console.</summary>
    public EndpointReference Http => field ??= new EndpointReference(this, "http");

    /// <summary>The endpoint for gRPC.</summary>
    public EndpointReference Rpc => field ??= new EndpointReference(this, "rpc");

    /// <summary>The endpoint for Redis clients.</summary>
    public EndpointReference Redis => field ??= new EndpointReference(this, "redis");

    /// <inheritdoc/>
    public ReferenceExpression ConnectionStringExpression =>
        Published?.ConnectionStringExpression ?? ReferenceExpression.Create($"{Http.Property(EndpointProperty.HostAndPort)}");

    /// <summary>The parameter that stands for this node in a published application.</summary>
    internal IResourceWithConnectionString? Published { get; set; }
}
