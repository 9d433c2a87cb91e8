# Parameters and cookies of analytics and advertising services. Scripts in the browser read them; origins do not.
- name: parameters
  ignore-query: [utm_*, gclid, gclsrc, gad_source, gad_campaignid, gbraid, wbraid, dclid, srsltid, _ga, _gl, fbclid,
    igshid, msclkid, ttclid, twclid, li_fat_id, epik, yclid, mc_cid, mc_eid, mkt_tok, _hsenc, _hsmi, hsa_*, _kx,
    mtm_*, pk_campaign, pk_kwd]
- name: cookies
  ignore-cookies: [_ga, _ga_*, _gid, _gat, _gat_*, _gac_*, _gcl_*, __utm*, __gads, __gpi, _fbp, _fbc, _uetsid, _uetvid,
    _clck, _clsk, _hj*, _pk_*, _ttp, _pin_unauth, __hs*, hubspotutk]
