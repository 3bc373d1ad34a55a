using Aspire.Hosting;
using Aspire.Hosting.ApplicationModel;
using Flotilla.Local;

namespace Flotilla.Aspire;

/// <summary>Extension methods that add Flotilla to an Aspire app host.</summary>
public static class FlotillaHosting
{
    /// <summary>
    /// Adds a single Flotilla node that runs as a local process, without a container. When the application is published, the resource
    /// becomes a connection string parameter instead, because a production cluster needs its own disks and certificates.
    /// </summary>
    /// <param name="builder">The builder of the distributed application.</param>
    /// <param name="name">The name of the resource, and of its connection string.</param>
    /// <param name="dataDirectory">The directory that keeps the data between runs; null for <c>obj/flotilla/NAME</c> in the app host
    /// project.</param>
    /// <param name="port">The HTTP port for clients and the web console; null for any free port.</param>
    public static IResourceBuilder<FlotillaResource> AddFlotilla(
        this IDistributedApplicationBuilder builder, [ResourceName] string name, string? dataDirectory = null, int? port = null)
    {
        ArgumentNullException.ThrowIfNull(builder);
        var node = new FlotillaResource(name, builder.AppHostDirectory);
        if (builder.ExecutionContext.IsPublishMode)
        {
            // The node stays out of the model, or publishers would try to deploy it.
            node.Published = builder.AddConnectionString(name).Resource;
            return builder.CreateResourceBuilder(node);
        }

        var data = Path.GetFullPath(dataDirectory ?? Path.Combine("obj", "flotilla", name), builder.AppHostDirectory);
        return builder.AddResource(node)
            .WithHttpEndpoint(port)
            .WithEndpoint(name: "rpc", scheme: "tcp")
            .WithEndpoint(name: "redis", scheme: "tcp")
            .WithArgs(LocalProgram.Assembly, "node", "--node-id", "n1", "--data-dir", data, "--bootstrap-after", "0s")
            .WithArgs("--http", Listening(node.Http), "--rpc", Listening(node.Rpc), "--resp", Listening(node.Redis))
            .WithUrlForEndpoint("http", static url => url.DisplayText = "Console")
            .WithHttpHealthCheck("/readyz");
    }

    private static ReferenceExpression Listening(EndpointReference endpoint) =>
        ReferenceExpression.Create($"127.0.0.1:{endpoint.Property(EndpointProperty.TargetPort)}");
}
