'use strict';
// An Express site that counts each visitor's requests in a connect-redis session.

// The package exports only to import(), which ignores NODE_PATH. A path selects its `main` file.
const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis`);
const express = require('express');
const session = require('express-session');
const { createClient } = require('redis');

const client = createClient({ url: `redis://${process.env.COMPAT_RESP}` }).on('error', console.error);
const store = new RedisStore({ client });
const site = express().use(session({ store, secret: 'visits', resave: false, saveUninitialized: false }));
site.get('/', (request, response, next) => {
  request.session.visits = (request.session.visits ?? 0) + 1;
  request.session.save((error) => (error ? next(error) : response.json(request.session.visits)));
});
client.connect().then(() => site.listen(process.env.SITE_PORT, '127.0.0.1'));
